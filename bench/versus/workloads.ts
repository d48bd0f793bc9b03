/** The records and updates that both sides are given. Each is a pure function of its number. */
import { retailRecords } from '../retail.js'

export type Row = Record<string, string | number>

export interface Workload {
  readonly keyOf: (record: number) => string
  readonly whole: (record: number) => Row
  /** The fields that an update sets. */
  readonly part: (update: number) => Row
  /** The record that an update goes to. */
  readonly target: (update: number, records: number) => number
}

/** Spreads neighbouring numbers over 32 bits. */
export function mix (n: number): number {
  const once = Math.imul(n ^ (n >>> 16), 0x45d9f3b)
  const twice = Math.imul(once ^ (once >>> 16), 0x45d9f3b)
  return (twice ^ (twice >>> 16)) >>> 0
}

const hex = (n: number): string => mix(n).toString(16).padStart(8, '0')
const among = <T>(all: readonly T[], n: number): T => all[n % all.length] as T
const STATUSES = ['NEW', 'PAID', 'PACKED', 'SHIPPED']
const REGIONS = ['eu-west-1', 'us-east-1', 'ap-south-1']

/** Records of about 200 bytes, which two feeds update evenly. */
export const ORDERS: Workload = {
  keyOf: n => `order.${String(n).padStart(8, '0')}`,
  whole: n => ({
    id: `ord-${n}`,
    customer: `c-${mix(n) % 1e6}`,
    status: among(STATUSES, n),
    amount: mix(n + 1) % 1e6 / 100,
    currency: 'EUR',
    qty: 1 + n % 50,
    region: among(REGIONS, n),
    updatedAt: 1.7e12 + n,
    ref: hex(n) + hex(n + 7) + hex(n + 13) + hex(n + 29)
  }),
  part: n =>
    n % 2 === 1
      ? { amount: mix(n) % 1e6 / 100, currency: 'USD' }
      : { qty: n % 97, status: among(STATUSES, mix(n)) },
  target: (n, records) => mix(n) % records
}

/** Long keys, 20 fields and five feeds. A tenth of the records gets over half of the updates. */
const CATALOGUE: Workload = {
  keyOf: n => `${hex(n)}-${hex(n + 1)}-${n}`,
  whole: n =>
    Object.fromEntries(
      Array.from({ length: 20 }, (_, i) => [`attribute${i}`, i % 2 === 0 ? hex(n + i) : mix(n + i)])
    ),
  part: n => ({ [`attribute${n % 5 * 2}`]: hex(n), [`attribute${n % 5 * 2 + 1}`]: n }),
  target: (n, records) => Math.floor((mix(n) / 2 ** 32) ** 4 * records)
}

/** Lines of real invoices, repeated under new keys. */
async function retail (): Promise<Workload> {
  const lines = await retailRecords(false) as Row[]
  return {
    keyOf: n => `${among(lines, n)['StockCode']}.${n}`,
    whole: n => among(lines, n),
    part: n => {
      const { UnitPrice = 0, Quantity = 0 } = among(lines, mix(n))
      return n % 2 === 1 ? { UnitPrice } : { Quantity }
    },
    target: ORDERS.target
  }
}

export const WORKLOADS = {
  orders: () => Promise.resolve(ORDERS),
  catalogue: () => Promise.resolve(CATALOGUE),
  retail
} satisfies Record<string, () => Promise<Workload>>

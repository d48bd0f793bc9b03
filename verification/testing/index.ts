/**
 * millpond/testing: the contract suites that every Store and every Transport must pass, for authors
 * of adapters. They run under any test runner.
 *
 *   import { test } from 'node:test'
 *   import { storeContract } from 'millpond/testing'
 *
 *   storeContract({ test, name: 'my store', createPlace: () => new MyPlace() })
 *
 * The suites check the behaviour of calls. Test crashes, damaged or full disks, lost connections,
 * full send buffers and duplicate names yourself. The headers of store-contract.ts and
 * transport-contract.ts list these cases.
 */

export type { DeclareTest } from './support.js'
export { storeContract, type StoreContractOptions, type StorePlace } from './store-contract.js'
export { transportContract, type TransportContractOptions,
  type TransportHarness } from './transport-contract.js'

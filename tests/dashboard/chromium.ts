/**
 * The page in headless Chromium. Tests find elements by their roles and names, as a screen reader
 * does. `faults` has errors of the page, breaches of its policy, and requests to other origins.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core'
import type { Scope } from '../../verification/chaos/scope.js'
import { checkout } from '../support/checkout.js'

/** It may have to install Chromium first. */
export function launch (): Promise<Browser> {
  const script = [join(checkout, 'scripts/ensure-server.mjs'), 'chromium']
  const found = execFileSync(process.execPath, script, { encoding: 'utf8' })
  return chromium.launch({
    executablePath: found.trim().split('\n').at(-1) ?? '',
    args: ['--disable-gpu', '--disable-quic', '--disable-background-networking']
  })
}

export async function openPage (
  scope: Pick<Scope, 'teardown'>,
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {}
) {
  const context = await browser.newContext(options)
  const page = await context.newPage()
  const faults: string[] = []
  page.setDefaultTimeout(60_000)
  page.on('pageerror', error => faults.push(String(error)))
  page.on('dialog', dialog => faults.push(`a script has run: ${dialog.message()}`))
  // The page shows refusals, and the tests look for them there.
  page.on('console', it => it.text().startsWith('Failed to load') || faults.push(it.text()))
  page.on('request', it => it.url().startsWith(new URL(url).origin) || faults.push(it.url()))
  scope.teardown(() => context.close())
  await page.goto(url)
  return { page, faults }
}

export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
export const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true })

/** Waits for a text. If it never comes, the error has what the page shows instead. */
export async function sees (page: Page, text: string | RegExp): Promise<void> {
  await page.getByText(text).first().waitFor().catch(() => failWithText(page, text))
}

/** Waits for a row of a table, by the start of its text. */
export async function seesRow (page: Page, table: string, name: RegExp): Promise<void> {
  await page.getByRole('group', { name: `Table of ${table}` }).getByRole('row', { name }).first()
    .waitFor().catch(() => failWithText(page, name))
}

async function failWithText (page: Page, wanted: string | RegExp): Promise<never> {
  throw new Error(`the page lacks ${wanted}:\n${await page.locator('body').innerText()}`)
}

/**
 * Set by `npm test -- --thorough` and `npm run test:real`. Without it, as in CI, random tests run
 * fewer cases, and only a sample of the fault scenarios is run.
 */
export const IS_THOROUGH = process.env['MILLPOND_THOROUGH'] === '1'

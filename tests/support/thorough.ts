/**
 * Set by `npm test -- --thorough` and `npm run test:real`. Without it, as in CI, random tests run
 * fewer cases, and long tests that are much like others are left out.
 */
export const IS_THOROUGH = process.env['MILLPOND_THOROUGH'] === '1'

/**
 * Set by `npm run test:real` and `npm run test:all`. Without it, as in CI, random tests run fewer
 * seeds, and long tests that are much like others are left out.
 */
export const IS_THOROUGH = process.env['MILLPOND_THOROUGH'] === '1'

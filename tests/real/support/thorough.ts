/**
 * CI has an hour, on machines whose speed varies by half. So it leaves out long tests that are much
 * like others, and takes fewer seeds. `MILLPOND_THOROUGH=1 npm run test:real` runs all of them.
 */
export const IS_THOROUGH = process.env['MILLPOND_THOROUGH'] === '1'

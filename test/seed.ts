const given =
  process.argv.find(text => text.startsWith('--seed='))?.slice('--seed='.length) ??
  process.env['KARST_TEST_SEED'] ??
  '1'
if (!/^\d{1,10}$/.test(given) || Number(given) >= 2 ** 32)
  throw new RangeError(`a seed is a whole number below 2^32, not "${given}"`)

/** Of all that tests draw. The same in every run, unless `--seed=N` or `KARST_TEST_SEED` names another. */
export const seed = Number(given)

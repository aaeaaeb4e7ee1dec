/** The rows of `karst bench shape`, in the order in which they run. */
export const shapeRows = [
  { name: 'import', about: 'import one region, write a key near each end, and compact 1,000 keys' },
  { name: 'gc', about: 'a transaction adds and overwrites a key near each end, and GC follows' },
  { name: 'drop', about: 'drop a table of four regions' },
  { name: 'move', about: 'move a replica to another store, and back' },
  { name: 'expire', about: 'import two regions of raw rows with a TTL, which then expire' },
  { name: 'restart', about: 'kill the store after a transaction, and start it' },
  { name: 'idle', about: 'an idle minute, with the default timers' },
] as const

export type RowName = (typeof shapeRows)[number]['name']

/** With less, the ranges that the rows change would overlap in the smaller store. */
export const shapeMibMin = 120

/** The parts of `karst bench shape full`, in the order in which they run. */
export const fullParts = [
  { name: 'gc', about: "collect old versions of a third of one region's rows" },
  { name: 'jobs', about: 'other background jobs, each over one region' },
  { name: 'reads', about: 'gets and inserts with two sizes of the block cache' },
  { name: 'move', about: 'move a replica to another store' },
] as const

export type FullPart = (typeof fullParts)[number]['name']

/** Of the miniature. */
export const usualRegions = 13_000

/** With less, a region of the full store is too small for a file, or the miniature has no old table. */
export const sizesMin = { mib: 8, regions: 40 } as const

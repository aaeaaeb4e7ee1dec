/** The load on all regions is compared with the same load on this many. */
export const fewRegions = 16

/** In the order in which they run. The dead store comes last, so that no part measures a process that has just started. */
export const spreadParts = [
  { name: 'spread', about: 'with three healthy stores' },
  { name: 'backup', about: 'during a continuous backup' },
  { name: 'dead-store', about: 'after one store was killed' },
] as const

export type SpreadPart = (typeof spreadParts)[number]['name']

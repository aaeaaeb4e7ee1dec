/** The parts of `karst bench bulk`. A ratio must be at least its required figure, or with `isCost` at most. */
export const bulkParts = [
  {
    name: 'restore',
    about: 'rate of karst backup restore ÷ writing the same rows in transactions',
    required: 4,
    isCost: false,
  },
  {
    name: 'import',
    about: "rate of TiDB's IMPORT INTO ÷ LOAD DATA, into a table with an index",
    required: 2,
    isCost: false,
  },
  {
    name: 'stores',
    about: 'rate of karst backup create with 6 stores ÷ with 3, each store capped alike',
    required: 1.7,
    isCost: false,
  },
  {
    name: 'command',
    about: 'CPU time of the backup command ÷ that of the checkout given with --vs',
    required: 0.1,
    isCost: true,
  },
] as const

export type BulkPart = (typeof bulkParts)[number]['name']

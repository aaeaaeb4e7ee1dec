import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { QueryRequests, QueryResponses } from '../../src/wire/query-messages.js'
import { keyErrors, txnRequests } from './txn-samples.js'

const { context, at } = txnRequests.KvGet[0]!
const start = utf8('x-start')
const end = utf8('x-end')

export const queryRequests: readonly QueryRequests['Query'][] = [
  { context, at, keyspace: 7, bounds: [start, end], plan: utf8('plan'), rows: PackedRows.of([]), skipsCache: true },
  {
    context,
    at,
    keyspace: 0,
    bounds: [],
    plan: emptyBytes,
    rows: PackedRows.of([{ key: start, value: end }]),
    skipsCache: false,
  },
]

export const queryResponses: readonly QueryResponses['Query'][] = [
  { errors: [], result: utf8('result'), resume: end },
  { errors: keyErrors, result: emptyBytes, resume: undefined },
]

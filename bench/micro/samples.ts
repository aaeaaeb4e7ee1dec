/** The messages that the micro-benchmarks encode. */
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { logIndex, peerId, regionId, storeId, term } from '../../src/common/ids.js'
import { MessageType } from '../../src/raft/types.js'
import type { RaftEnvelope, RequestContext } from '../../src/wire/messages.js'

export const context: RequestContext = {
  regionId: regionId(2),
  epoch: { confVer: 3, version: 4 },
  peerId: peerId(5),
  timeoutMs: 4_000,
  extras: undefined,
}

/** An append with `entries` entries of `dataBytes` each. */
export function appendEnvelope(entries: number, dataBytes: number): RaftEnvelope {
  const from = peerId(101)
  const to = peerId(9)
  const index = 2 ** 45
  return {
    regionId: regionId(7),
    epoch: { confVer: 2, version: 3 },
    startKey: utf8('a'),
    endKey: utf8('zz'),
    isTombstone: false,
    from: { peerId: from, storeId: storeId(1), role: 'voter' },
    to: { peerId: to, storeId: storeId(2), role: 'voter' },
    message: {
      type: MessageType.Append,
      from,
      to,
      term: term(7),
      logTerm: term(6),
      index: logIndex(index),
      commit: logIndex(3),
      vote: peerId(0),
      reject: false,
      rejectHint: logIndex(0),
      context: emptyBytes,
      snapshot: undefined,
      responses: [],
      entries: Array.from({ length: entries }, (_, at) => ({
        term: term(7),
        index: logIndex(index + 1 + at),
        type: 0,
        data: new Uint8Array(dataBytes).fill(at),
      })),
    },
  }
}

import type { StoreId } from '../../common/ids.js'
import type { FrameError, FrameReader } from '../../wire/frame.js'
import type { Hello } from '../../wire/messages.js'
import { decodeSteady, steadyFrameKind } from '../../wire/steady-frame.js'
import { validateRaft } from '../auth/access.js'
import type { ServerParts } from '../incoming/server-parts.js'

type Parts = Pick<ServerParts<never>, 'onRaft' | 'counters' | 'decoder'>

/** Checks a Raft frame and delivers its messages. Raft runs only between nodes of the same role. */
// Hot path: measure changes with bench put.
export function deliverRaft(
  { onRaft, counters, decoder }: Parts,
  frame: FrameReader,
  { role, nodeId }: Hello,
  ownRole: Hello['role'] | undefined,
): FrameError | undefined {
  if (onRaft === undefined || role === 'client' || role !== ownRole || nodeId === 0)
    return { kind: 'UnknownKind', frameKind: frame.kind }
  const isSteady = frame.kind === steadyFrameKind
  const envelopes = isSteady ? decodeSteady(frame, nodeId as StoreId) : decoder.decodeRaft(frame)
  if (!envelopes.ok) return envelopes.error
  const mistake = isSteady ? undefined : validateRaft(envelopes.value, role, nodeId)
  if (mistake !== undefined) return { kind: 'BadBody', path: `RaftBatch: ${mistake}` }
  counters.add('transport_raft_envelopes_received_total', envelopes.value.length)
  for (const envelope of envelopes.value) onRaft(envelope)
  return undefined
}

/**
 * A Raft snapshot that exceeds one frame travels as several Snapshot messages, each with its offset and the total size as its context.
 * Only the etcd store makes the state that large, so members without that feature never receive a piece.
 */
import { emptyBytes } from '../../common/encoding/bytes.js'
import { limits } from '../../common/flow/limits.js'
import { knob, knobValues, type Knobs, type KnobValues } from '../../common/knobs.js'
import type { Message } from '../../raft/types.js'

const pieceKnobs = {
  wholeBytesMax: knob('pd.snapshot.whole-bytes', { usual: limits.frameBytesMax - (64 << 10), least: 0 }),
  /** The leader sends one piece a tick, so that heartbeats do not wait behind the whole snapshot. */
  pieceBytes: knob('pd.snapshot.piece-bytes', { usual: 4 << 20, least: 1 << 10 }),
}
type PieceLimits = KnobValues<typeof pieceKnobs>
/** The largest PD snapshot. It exceeds twice the etcd store's limit, because the history keeps a revision that may delete every key. */
const snapshotBytesMax = 256 << 20
const contextBytes = 8

/** @param message  a Snapshot message. The pieces share its memory. */
function piecesOf(message: Message, { wholeBytesMax, pieceBytes }: PieceLimits): Message[] {
  const { meta, data } = message.snapshot!
  if (data.length <= wholeBytesMax) return [message]
  return Array.from({ length: Math.ceil(data.length / pieceBytes) }, (_, at) => {
    const context = new Uint8Array(Uint32Array.of(at * pieceBytes, data.length).buffer)
    return { ...message, context, snapshot: { meta, data: data.subarray(at * pieceBytes, (at + 1) * pieceBytes) } }
  })
}

/** Joins the pieces of one snapshot at a time. After a lost piece it ignores the rest, and the leader sends the snapshot again. */
export class SnapshotAssembly {
  #partial: { readonly name: string; readonly from: number; readonly data: Uint8Array; length: number } | undefined

  /** @returns the message to give to Raft; undefined while pieces are missing */
  receive(message: Message): Message | undefined {
    const { snapshot, context, from } = message
    if (snapshot === undefined || context.length !== contextBytes) return message
    const [offset = 0, total = 0] = new Uint32Array(Uint8Array.from(context).buffer)
    if (total > snapshotBytesMax || offset + snapshot.data.length > total) return undefined
    const name = [from, message.term, snapshot.meta.index, total].join()
    if (offset === 0) this.#partial = { name, from, data: new Uint8Array(total), length: 0 }
    const partial = this.#partial
    if (partial?.name !== name || partial.length !== offset) return undefined
    partial.data.set(snapshot.data, offset)
    partial.length += snapshot.data.length
    if (partial.length < total) return undefined
    this.#partial = undefined
    return { ...message, context: emptyBytes, snapshot: { meta: snapshot.meta, data: partial.data } }
  }

  onLinkDown(memberId: number): void {
    if (this.#partial?.from === memberId) this.#partial = undefined
  }
}

/** A snapshot counts as lost this many ticks after its last piece, and as many again for each MiB that may still be on its way. */
const lostTicks = 10
const queuedMebibytesMax = 32

/** The snapshots that a leader is sending. Links lose messages without notice, so each one ends with a timeout. */
export class SnapshotSender {
  readonly #transfers = new Map<
    Message['to'],
    { readonly term: number; readonly pieces: Message[]; ticksLeft: number }
  >()
  readonly #limits: PieceLimits
  readonly #send: (piece: Message) => boolean
  readonly #onLost: (to: Message['to']) => void

  /**
   * @param send  returns false if the link took nothing
   * @param onLost  also called for a snapshot that has arrived, which Raft ignores
   */
  constructor(send: (piece: Message) => boolean, onLost: (to: Message['to']) => void, knobs?: Knobs) {
    this.#limits = knobValues(pieceKnobs, knobs)
    this.#send = send
    this.#onLost = onLost
  }

  start(message: Message): void {
    const pieces = piecesOf(message, this.#limits)
    const ticksLeft = lostTicks * (1 + Math.min(queuedMebibytesMax, message.snapshot!.data.length >> 20))
    if (this.#send(pieces[0]!)) pieces.shift()
    this.#transfers.set(message.to, { term: message.term, pieces, ticksLeft })
  }

  /** @param isMoving  a slow link is still delivering what was queued, so nothing times out */
  onTick(term: number, isMoving = false): void {
    for (const [to, transfer] of this.#transfers) {
      const [piece] = transfer.pieces
      if (piece !== undefined && transfer.term === term && this.#send(piece)) transfer.pieces.shift()
      else if (transfer.term !== term || (!isMoving && --transfer.ticksLeft === 0)) this.end(to)
    }
  }

  end(to: Message['to']): void {
    if (this.#transfers.delete(to)) this.#onLost(to)
  }
}

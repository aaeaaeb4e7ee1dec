import { err, ok, type Result } from '../common/result.js'
import type { ServerError } from '../common/errors.js'
import { BodyDamage, BodyReader } from './body-reader.js'
import type { FrameError, FrameReader } from './frame.js'
import { ListTooLong, type FrameWriter, type LimitExceeded } from './frame-writer.js'
import {
  readHello,
  readProof,
  readProtocolError,
  readRaftBatch,
  readServerError,
  rpcCodecs,
  writeCancel,
  writeErrorResponse,
  writeHello,
  writeProof,
  writeProtocolError,
  writeRaftBatch,
  type RpcCodec,
} from './generated/codec.js'
import { cancelLayout, helloLayout, proofLayout, protocolErrorLayout, raftBatchLayout } from './generated/layouts.js'
import { escapeKind, KindIndex, wideKindMin, wideKindOf } from './kinds.js'
import type { Layout } from './layout.js'
import {
  FrameKind,
  responseBit,
  type Hello,
  type RaftEnvelope,
  type Requests,
  type RpcName,
  type RpcResult,
} from './messages.js'
import { Verifier } from './verifier.js'

/** A decoded request of any kind. */
export type AnyRequest = { readonly [N in RpcName]: { readonly name: N; readonly request: Requests[N] } }[RpcName]

type Codecs = typeof rpcCodecs
const indexOf = (codecs: Codecs): KindIndex<RpcCodec<RpcName>> =>
  new KindIndex(Object.values(codecs) as RpcCodec<RpcName>[])
const byKind = indexOf(rpcCodecs)

/** @param kind  the kind byte of a request or response frame @param flags  its flags, which hold a wide kind */
export const rpcNameOf = (kind: number, flags = 0): RpcName | undefined =>
  byKind.of({ kind: kind & ~responseBit, flags })?.name

/** Whether a request's response lists transactional errors. */
export const hasKeyErrors = (name: RpcName): boolean =>
  rpcCodecs[name].responseLayout.fields.some(({ path }) => path === 'errors')

// ---- encode: each function appends one frame, or appends nothing and returns the exceeded limit

function finish(w: FrameWriter, write: () => number): LimitExceeded | undefined {
  try {
    return w.endFrame(write())
  } catch (error) {
    w.dropFrame()
    if (error instanceof ListTooLong)
      return { kind: 'LimitExceeded', limit: error.limit, actual: error.actual, max: error.max }
    throw error
  }
}

export function encodeRequest<N extends RpcName>(
  name: N,
  requestId: number,
  request: Requests[N],
  w: FrameWriter,
): LimitExceeded | undefined {
  const codec = rpcCodecs[name]
  w.beginRpcFrame(codec.kind, 0, requestId)
  return finish(w, () => codec.writeRequest(w, request))
}

/** A result that exceeds a limit is not written. The caller should respond with the returned error instead. */
export function encodeResponse<N extends RpcName>(
  name: N,
  requestId: number,
  result: RpcResult<N>,
  w: FrameWriter,
  queueReportBits = 0,
): LimitExceeded | undefined {
  const codec = rpcCodecs[name]
  w.beginRpcFrame(codec.kind, responseBit, requestId)
  w.setLowFlags(queueReportBits)
  return finish(w, () => (result.ok ? codec.writeResponse(w, result.value) : writeErrorResponse(w, result.error)))
}

/** Encodes an error response to a request of an unknown kind. */
export function encodeErrorOfKind(kind: number, requestId: number, error: ServerError, w: FrameWriter): void {
  w.beginRpcFrame(kind, responseBit, requestId)
  finish(w, () => writeErrorResponse(w, error))
}

export function encodeRaft(envelopes: readonly RaftEnvelope[], w: FrameWriter): LimitExceeded | undefined {
  w.beginFrame(FrameKind.Raft, 0)
  return finish(w, () => writeRaftBatch(w, { envelopes }))
}

export function encodeHello(hello: Hello, w: FrameWriter): void {
  w.beginFrame(FrameKind.Hello, 0)
  finish(w, () => writeHello(w, hello))
}

export function encodeProof(proof: Uint8Array, w: FrameWriter): void {
  w.beginFrame(FrameKind.Proof, 0)
  finish(w, () => writeProof(w, { proof }))
}

export function encodeProtocolError(reason: string, w: FrameWriter): void {
  w.beginFrame(FrameKind.ProtocolError, 0)
  finish(w, () => writeProtocolError(w, { reason }))
}

export function encodeCancel(requestId: number, w: FrameWriter): void {
  w.beginFrame(FrameKind.Cancel, requestId)
  finish(w, () => writeCancel(w, {}))
}

// ---- decode

/** Verifies and decodes the current frame of a FrameReader. It keeps no state between calls, so connections may share one. */
export class FrameDecoder {
  readonly #verifier = new Verifier()
  readonly #reader = new BodyReader()
  readonly #codecs: Codecs
  readonly #byKind: KindIndex<RpcCodec<RpcName>>

  /** @param codecs  lets a test assign other kinds to the requests */
  constructor(codecs = rpcCodecs) {
    this.#codecs = codecs
    this.#byKind = codecs === rpcCodecs ? byKind : indexOf(codecs)
  }

  decodeRequest(frame: FrameReader): Result<AnyRequest, FrameError> {
    const codec = this.#byKind.of(frame)
    if (codec === undefined) return err({ kind: 'UnknownKind', frameKind: frame.kind })
    const read = this.#body(frame, codec.requestLayout, codec.readRequest)
    return read.ok ? ok({ name: codec.name, request: read.value } as AnyRequest) : read
  }

  /** @param name the request that had this id. A response of another kind fails with UnknownKind. */
  decodeResponse<N extends RpcName>(name: N, frame: FrameReader): Result<RpcResult<N>, FrameError> {
    const codec = this.#codecs[name]
    return frame.kind === (codec.kind | responseBit) ? this.#response(codec, frame) : this.#wideResponse(codec, frame)
  }

  #wideResponse<N extends RpcName>(codec: RpcCodec<N>, frame: FrameReader): Result<RpcResult<N>, FrameError> {
    const unknown = err<FrameError>({ kind: 'UnknownKind', frameKind: frame.kind })
    if (codec.kind < wideKindMin || frame.kind !== (escapeKind | responseBit)) return unknown
    if (wideKindOf(frame) === codec.kind) return this.#response(codec, frame)
    if (wideKindOf(frame) !== 0) return unknown
    // A server that knows no wide kinds does not repeat the number. It can only have refused the request.
    const refusal = this.#response(codec, frame)
    return refusal.ok && refusal.value.ok ? unknown : refusal
  }

  #response<N extends RpcName>(codec: RpcCodec<N>, frame: FrameReader): Result<RpcResult<N>, FrameError> {
    return this.#body(frame, codec.responseLayout, (reader, root): RpcResult<N> => {
      const error = reader.target(root, reader.vtable(root), 4)
      return error === 0 ? ok(codec.readResponse(reader, root)) : err(readServerError(reader, error))
    })
  }

  decodeRaft(frame: FrameReader): Result<readonly RaftEnvelope[], FrameError> {
    const batch = this.#body(frame, raftBatchLayout, readRaftBatch)
    return batch.ok ? ok(batch.value.envelopes) : batch
  }

  decodeHello(frame: FrameReader): Result<Hello, FrameError> {
    return this.#body(frame, helloLayout, readHello)
  }

  decodeProof(frame: FrameReader): Result<{ readonly proof: Uint8Array }, FrameError> {
    return this.#body(frame, proofLayout, readProof)
  }

  decodeProtocolError(frame: FrameReader): Result<{ readonly reason: string }, FrameError> {
    return this.#body(frame, protocolErrorLayout, readProtocolError)
  }

  decodeCancel(frame: FrameReader): Result<object, FrameError> {
    return this.#body(frame, cancelLayout, () => ({}))
  }

  #body<T>(frame: FrameReader, layout: Layout, read: (reader: BodyReader, root: number) => T): Result<T, FrameError> {
    const root = this.#verifier.verify(frame.view, frame.bodyStart, frame.bodyEnd, layout)
    if (typeof root === 'string') return err({ kind: 'BadBody', path: root })
    this.#reader.reset(frame.bytes, frame.view)
    try {
      return ok(read(this.#reader, root))
    } catch (error) {
      if (!(error instanceof BodyDamage)) throw error
      return err({ kind: 'BadBody', path: `${layout.name}: ${error.path}` })
    }
  }
}

/** A plan and its result are FlatBuffers of their own inside a frame, so that a store's thread passes them on without reading them. */
import { err, ok, type Result } from '../common/result.js'
import { BodyDamage, BodyReader } from './body-reader.js'
import { frameHeaderBytes } from './frame.js'
import { FrameWriter } from './frame-writer.js'
import { readQueryPlan, readQueryResult, writeQueryPlan, writeQueryResult } from './generated/codec.js'
import { queryPlanLayout, queryResultLayout } from './generated/layouts.js'
import type { Layout } from './layout.js'
import type { QueryPlan, QueryResult } from './query-messages.js'
import { Verifier } from './verifier.js'

function encode<T>(write: (writer: FrameWriter, value: T) => number, value: T): Uint8Array {
  const writer = new FrameWriter(Infinity)
  writer.beginFrame(0, 0)
  writer.endFrame(write(writer, value))
  return writer.view(frameHeaderBytes)
}

/** @returns the value, or the path of what is malformed */
function decode<T>(
  layout: Layout,
  read: (reader: BodyReader, root: number) => T,
  bytes: Uint8Array,
): Result<T, string> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const root = new Verifier().verify(view, 0, bytes.length, layout)
  if (typeof root === 'string') return err(root)
  const reader = new BodyReader()
  reader.reset(bytes, view)
  try {
    return ok(read(reader, root))
  } catch (error) {
    if (!(error instanceof BodyDamage)) throw error
    return err(`${layout.name}: ${error.path}`)
  }
}

export const encodePlan = (plan: QueryPlan): Uint8Array => encode(writeQueryPlan, plan)
export const decodePlan = (bytes: Uint8Array): Result<QueryPlan, string> =>
  decode(queryPlanLayout, readQueryPlan, bytes)
export const encodeResult = (result: QueryResult): Uint8Array => encode(writeQueryResult, result)
export const decodeResult = (bytes: Uint8Array): Result<QueryResult, string> =>
  decode(queryResultLayout, readQueryResult, bytes)

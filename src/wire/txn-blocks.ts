import type { Ts } from '../common/ids.js'
import type { Mutation } from '../mvcc/commands.js'
import { checkCount, checkEnd, readCount } from './blocks.js'
import { BodyDamage, type BodyReader } from './body-reader.js'
import type { FrameWriter } from './frame-writer.js'
import {
  assertionNames,
  assertionNumbers,
  mutationOpNames,
  mutationOpNumbers,
  pessimisticActionNames,
  pessimisticActionNumbers,
} from './generated/layouts.js'

/** Blocks for the hot lists of transactions, like those in blocks.ts. The layouts are in docs/reference/wire-protocol.md, "Blocks". */

// ---- timestamps: u32 count, then u64 each

export function writeTimestamps(w: FrameWriter, slot: number, list: readonly Ts[]): void {
  checkCount('timestamps', list.length)
  const block = w.beginBytes(slot)
  w.setU32(w.reserve(4), list.length)
  for (const ts of list) w.setBig(w.reserve(8), ts)
  w.endBytes(block)
}

/** @param vector  0: an optional field is absent */
export function readTimestamps(r: BodyReader, vector: number): Ts[] {
  if (vector === 0) return []
  const end = vector + 4 + r.u32(vector)
  const count = readCount(r, vector + 4, end, 8, 'timestamps')
  checkEnd(vector + 8 + count * 8, end, 'timestamps')
  const list: Ts[] = []
  for (let at = vector + 8; at < end; at += 8) list.push(r.big(at) as Ts)
  return list
}

// ---- mutations: u32 count, then per mutation: u8 op, u8 pessimistic action, u8 assertion, u8 flags (1: an expected for_update_ts,
// 2: was read), u32 key bytes, u32 value bytes, u64 expected for_update_ts, key, value

const mutationBytes = 20
const expectsForUpdateTs = 1
const wasReadFlag = 2

export function writeMutations(w: FrameWriter, slot: number, mutations: readonly Mutation[]): void {
  checkCount('mutations', mutations.length)
  const block = w.beginBytes(slot)
  w.setU32(w.reserve(4), mutations.length)
  for (const { op, key, value, assertion, pessimisticAction, expectedForUpdateTs, wasRead } of mutations) {
    const at = w.reserve(mutationBytes)
    w.setU8(at, mutationOpNumbers[op])
    w.setU8(at + 1, pessimisticActionNumbers[pessimisticAction])
    w.setU8(at + 2, assertionNumbers[assertion])
    w.setU8(at + 3, (expectedForUpdateTs === undefined ? 0 : expectsForUpdateTs) | (wasRead === true ? wasReadFlag : 0))
    w.setU32(at + 4, key.length)
    w.setU32(at + 8, value.length)
    w.setBig(at + 12, expectedForUpdateTs ?? 0n)
    w.append(key)
    w.append(value)
  }
  w.endBytes(block)
}

export function readMutations(r: BodyReader, vector: number): Mutation[] {
  const end = vector + 4 + r.u32(vector)
  let at = vector + 8
  const mutations: Mutation[] = []
  for (let i = 0, count = readCount(r, vector + 4, end, mutationBytes, 'mutations'); i < count; i++) {
    if (at + mutationBytes > end) throw new BodyDamage(`mutations[${i}]`)
    const keyBytes = r.u32(at + 4)
    const valueBytes = r.u32(at + 8)
    const op = mutationOpNames[r.u8(at)]
    const pessimisticAction = pessimisticActionNames[r.u8(at + 1)]
    const assertion = assertionNames[r.u8(at + 2)] ?? 'None'
    if (op === undefined || pessimisticAction === undefined) throw new BodyDamage(`mutations[${i}]: op`)
    const expectedForUpdateTs = (r.u8(at + 3) & expectsForUpdateTs) === 0 ? undefined : (r.big(at + 12) as Ts)
    const wasRead = (r.u8(at + 3) & wasReadFlag) !== 0
    at += mutationBytes
    if (keyBytes + valueBytes > end - at) throw new BodyDamage(`mutations[${i}]`)
    const key = r.slice(at, keyBytes)
    mutations.push({
      op,
      key,
      value: r.slice(at + keyBytes, valueBytes),
      assertion,
      pessimisticAction,
      expectedForUpdateTs,
      ...(wasRead && { wasRead }),
    })
    at += keyBytes + valueBytes
  }
  checkEnd(at, end, 'mutations')
  return mutations
}

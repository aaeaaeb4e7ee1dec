import type { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { storeId } from '../../common/ids.js'
import type { StoreMeta } from '../../wire/messages.js'

const storeStates: readonly StoreMeta['state'][] = ['up', 'offline', 'tombstone']
export const storeStateCode = (state: StoreMeta['state']): number => storeStates.indexOf(state)
export const readStoreState = (reader: ByteReader): StoreMeta['state'] => reader.choice(storeStates)

export function writeStore(writer: ByteWriter, store: StoreMeta): void {
  writer.uint(store.storeId).text(store.address).text(store.statusAddress).text(store.version)
  writer.u8(storeStateCode(store.state)).uint(Math.max(0, Math.floor(store.startedAtWallMs)))
  writeLabels(writer, store.labels)
}

export function writeLabels(writer: ByteWriter, labels: StoreMeta['labels']): void {
  const sorted = Object.entries(labels).sort(([left], [right]) => (left < right ? -1 : left > right ? 1 : 0))
  writer.uint(sorted.length)
  for (const [name, value] of sorted) writer.text(name).text(value)
}

/** Decodes a store's labels. `__proto__` is treated like any other name. */
export const readLabels = (reader: ByteReader): StoreMeta['labels'] =>
  Object.fromEntries(Array.from({ length: reader.uint() }, () => [reader.text(), reader.text()]))

export function readStore(reader: ByteReader): StoreMeta {
  const id = storeId(reader.uint())
  const address = reader.text()
  const statusAddress = reader.text()
  const version = reader.text()
  const state = readStoreState(reader)
  const startedAtWallMs = reader.uint()
  const labels = readLabels(reader)
  return { storeId: id, address, statusAddress, labels, version, state, startedAtWallMs }
}

/** A member of PD's own raft group. */
export interface PdMember {
  readonly name: string
  readonly memberId: number
  readonly clientUrls: readonly string[]
  readonly peerUrls: readonly string[]
}

export function writeMember(writer: ByteWriter, member: PdMember): void {
  writer.text(member.name).uint(member.memberId)
  for (const urls of [member.clientUrls, member.peerUrls]) {
    writer.uint(urls.length)
    for (const url of urls) writer.text(url)
  }
}

export function readMember(reader: ByteReader): PdMember {
  const name = reader.text()
  const memberId = reader.uint()
  const urls = (): string[] => Array.from({ length: reader.uint() }, () => reader.text())
  return { name, memberId, clientUrls: urls(), peerUrls: urls() }
}

/** The range of a member's leader priority. It is stored as its distance from the minimum. */
export const priorityMin = -(2 ** 31)
export const priorityMax = 2 ** 31 - 1

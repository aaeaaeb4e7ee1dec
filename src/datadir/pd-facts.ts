/**
 * What a store keeps for a PD that is rebuilt from the stores, besides its position (pd-position.ts). Without it, the new PD could not
 * report that a log backup has stopped, and would let consumers continue from an abandoned history.
 */
import { ByteReader, ByteWriter } from '../common/encoding/byte-codec.js'
import { equalBytes } from '../common/encoding/bytes.js'
import { regionId } from '../common/ids.js'
import { LogStateKind, type RaftLog } from '../engine/api.js'
import { boundsOfGaps, gapsOfBounds } from '../meta/tso-gaps.js'
import type { Responses } from '../wire/messages.js'

interface PdFacts {
  readonly hadLogTask: boolean
  readonly tsoGapsMs: readonly number[]
  readonly rewoundMs?: number | undefined
  readonly recoveredMs?: number | undefined
}

const storeRecord = regionId(0)
const version = 1
const flagBits = { logTask: 1, rewound: 2 } as const
const noFacts: PdFacts = { hadLogTask: false, tsoGapsMs: [] }

/** @throws StorageError('corruption') */
export function loadPdFacts(log: RaftLog): PdFacts {
  const bytes = log.state(storeRecord, LogStateKind.PdFacts)
  if (bytes === undefined || bytes.length === 0) return noFacts
  const reader = new ByteReader(bytes, 'facts from PD', 'varint')
  reader.version(version)
  const flags = reader.u8()
  const rewound = (flags & flagBits.rewound) !== 0 && { rewoundMs: reader.uint() }
  const tsoGapsMs: number[] = []
  while (!reader.isAtEnd) tsoGapsMs.push(reader.uint())
  const recovered = tsoGapsMs.length % 2 === 1 && { recoveredMs: tsoGapsMs.pop() }
  return { hadLogTask: (flags & flagBits.logTask) !== 0, tsoGapsMs, ...rewound, ...recovered }
}

function encode({ hadLogTask, tsoGapsMs, rewoundMs, recoveredMs }: PdFacts): Uint8Array {
  const flags = (hadLogTask ? flagBits.logTask : 0) | (rewoundMs === undefined ? 0 : flagBits.rewound)
  const writer = new ByteWriter('varint').u8(version).u8(flags)
  if (rewoundMs !== undefined) writer.uint(rewoundMs)
  for (const ms of tsoGapsMs) writer.uint(ms)
  // The gaps are pairs, so a number after the last pair needs no tag.
  if (recoveredMs !== undefined) writer.uint(recoveredMs)
  return writer.finish()
}

function write(log: RaftLog, bytes: Uint8Array, onDurable: () => void): void {
  const batch = log.batch()
  batch.state(storeRecord, LogStateKind.PdFacts, bytes)
  log.append(batch, true, onDurable)
}

const laterOf = (one: number | undefined, other: number | undefined): number | undefined =>
  one === undefined || (other !== undefined && other > one) ? other : one

/** Writes only what has changed. A break is never taken back, because the response may be that of a deposed leader. */
export function savePdFacts(log: RaftLog, response: Responses['StoreHeartbeat']): void {
  const { hasLogTask, hasEndedLogTask, tsoGapsMs = [], rewoundMs, recoveredMs } = response
  const saved = loadPdFacts(log)
  const bytes = encode({
    hadLogTask: hasLogTask === true || hasEndedLogTask === true,
    tsoGapsMs: boundsOfGaps(gapsOfBounds(tsoGapsMs)),
    rewoundMs: laterOf(saved.rewoundMs, rewoundMs),
    recoveredMs: laterOf(saved.recoveredMs, recoveredMs),
  })
  if (!equalBytes(bytes, encode(saved))) write(log, bytes, () => {})
}

/** Calls back once the facts that `loadPdFacts` returns now are durable. */
export function syncPdFacts(log: RaftLog, onDurable: () => void): void {
  write(log, encode(loadPdFacts(log)), onDurable)
}

/** Brings all data of a folder under the current key, or into plaintext if encryption is off, at a limited rate. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { StorageError } from '../../common/errors.js'
import { backoffMs } from '../../common/flow/backoffs.js'
import { unknownKey, type KeyRing, type ListedFile } from '../../engine/key-ring.js'
import type { NativeRaftLog } from '../../engine/native-raft-log.js'
import type { RewriteReport } from './report.js'

export interface RewritePorts {
  readonly ring: KeyRing
  readonly log: NativeRaftLog
  /** The engine's folder, without symbolic links. */
  readonly db: string
  /** The log's folder, which may be on another disk. */
  readonly raft: string
  readonly freeBytesIn: (folder: string) => number
  /** Runs work that must not overlap with a change of the keys. */
  readonly inTurn: <T>(run: () => Promise<T>) => Promise<T>
  readonly dropUnusedKeys: () => Promise<void>
}

const stepBytesMax = 4 << 20
/** A copy must leave this much free, because a MANIFEST that finds no space stops the store. */
const spareBytes = 64 << 20
/** One step moves the log of one region of up to 32 MiB, and a few small ones. */
const logStepBytes = 33 << 20
const pauseMsMax = 10_000
const logPollsMax = 6

/** Staged and temporary files are not copied. They are deleted when their import or snapshot ends. */
const isCopied = ({ name, bytes }: ListedFile): boolean => bytes > 0 && /^(\d+\.sst|MANIFEST-\d+)$/.test(name)

export class Rewrite {
  readonly #ports: RewritePorts
  readonly #stop = new AbortController()
  #isFirstStep = true
  bytesPerSecond: number
  report: RewriteReport = { state: 'running', bytes: 0, detail: '' }
  /** Never rejects. */
  readonly ended: Promise<void>

  constructor(ports: RewritePorts, bytesPerSecond: number) {
    this.#ports = ports
    this.bytesPerSecond = bytesPerSecond
    this.ended = this.#run()
  }

  stop(): Promise<void> {
    this.#stop.abort()
    return this.ended
  }

  async #run(): Promise<void> {
    let outcome: Partial<RewriteReport> = { state: 'done', detail: '' }
    try {
      for (let passes = 0; !(await this.#pass()); passes++) await this.#pause(backoffMs(50, pauseMsMax, passes))
    } catch (error) {
      outcome = this.#stop.signal.aborted
        ? { state: 'stopped', detail: '' }
        : { state: 'failed', detail: (error as Error).message }
    }
    this.#ports.log.stopRewriting()
    await this.#ports.inTurn(() => this.#ports.ring.abandonRewrite())
    this.report = { ...this.report, ...outcome }
  }

  /** @returns whether nothing is left */
  async #pass(): Promise<boolean> {
    const { ring, db, inTurn, dropUnusedKeys } = this.#ports
    const isLogDone = await this.#rewriteLog()
    const listed = await inTurn(() => ring.list(db))
    const outdated = listed.filter(({ keyId }) => keyId !== ring.currentId && keyId !== unknownKey)
    for (const file of outdated.filter(isCopied)) await this.#copy(file)
    await dropUnusedKeys()
    const awaited = [
      ...(isLogDone ? [] : ['the Raft log to be truncated']),
      ...(outdated.every(isCopied) ? [] : ['imports, snapshots or compactions that began earlier']),
    ]
    this.report = { ...this.report, detail: awaited.length === 0 ? '' : `waiting for ${awaited.join(', and for ')}` }
    // The key may have been rotated during the pass.
    return outdated.length === 0 && isLogDone && this.#logStep() === undefined
  }

  /** A write to the log that finds no space stops the node, so every step checks first. */
  #logStep(): number | undefined {
    const { log, raft } = this.#ports
    this.#needSpace('the Raft log', raft, logStepBytes + log.segmentBytes)
    const bytes = log.rewriteOutdated(this.#isFirstStep)
    this.#isFirstStep = false
    return bytes
  }

  #needSpace(name: string, folder: string, bytes: number): void {
    const freeBytes = this.#ports.freeBytesIn(folder)
    if (freeBytes >= bytes + spareBytes) return
    throw new StorageError(
      'noSpace',
      `copying ${name} needs ${bytes + spareBytes} free bytes, and the disk has ${freeBytes}. Free some space, and start again`,
    )
  }

  /** A step only begins a copy, which may fail or be postponed. What it reads counts against the rate, and what it writes as progress. */
  async #rewriteLog(): Promise<boolean> {
    const { log } = this.#ports
    for (let polls = 0; polls < logPollsMax;) {
      const before = log.stats().rewrittenBytes
      const bytes = this.#logStep()
      if (bytes === undefined) return true
      await this.#pace(bytes, 5 * 2 ** polls)
      const movedBytes = log.stats().rewrittenBytes - before
      this.#count(movedBytes)
      polls = movedBytes > 0 ? 0 : polls + 1
    }
    return false
  }

  async #copy({ name, bytes }: ListedFile): Promise<void> {
    const { ring, db, inTurn } = this.#ports
    this.#needSpace(name, db, bytes)
    for (let isFinished = false; !isFinished;) {
      const stepBytes = Math.min(stepBytesMax, Math.ceil(this.bytesPerSecond / 4))
      const step = await inTurn(() => ring.rewrite(join(db, name), stepBytes))
      isFinished = step.isFinished
      this.#count(step.bytes)
      await this.#pace(step.bytes, 0)
    }
  }

  #count(bytes: number): void {
    this.report = { ...this.report, bytes: this.report.bytes + bytes }
  }

  #pace(bytes: number, leastMs: number): Promise<void> {
    return this.#pause(Math.max(leastMs, (1_000 * bytes) / this.bytesPerSecond))
  }

  /** @throws when the rewrite is stopped */
  #pause(ms: number): Promise<void> {
    return sleep(Math.ceil(ms), undefined, { signal: this.#stop.signal })
  }
}

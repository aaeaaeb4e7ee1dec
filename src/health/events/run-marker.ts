/**
 * A file in the data folder that exists while a store or PD member runs. The next process that finds it reports a crash. It is
 * not synced, and failures are ignored: it only informs the event history.
 */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { isObject, parseJson } from '../../common/encoding/json.js'
import { runMarkerName } from '../../runtime/files/data-folder.js'
import { bootId, readFileIfThere } from '../../runtime/files/files.js'
import { causeText } from './log-events.js'

export interface Crash {
  readonly cause: string
  /** Unix time; undefined if the process could not record it. */
  readonly atMs: number | undefined
}

function attempt<T>(run: () => T): T | undefined {
  try {
    return run()
  } catch (error) {
    ignore(error, 'the history then lacks a crash, or its cause')
    return undefined
  }
}

function crashOf(text: string): Crash {
  const parsed = parseJson(text)
  const { boot, cause, atMs }: Record<string, unknown> = parsed.ok && isObject(parsed.value) ? parsed.value : {}
  if (typeof cause === 'string' && typeof atMs === 'number') return { cause, atMs }
  const isRebooted = typeof boot === 'string' && boot !== bootId()
  return {
    cause: isRebooted
      ? 'its host lost power or was reset'
      : 'it was killed: by a signal, for lack of memory, or because its disk hung',
    atMs: undefined,
  }
}

export class RunMarker {
  readonly #path: string
  /** How the previous process ended; undefined if it stopped cleanly. */
  readonly crash: Crash | undefined

  /** Marks the folder. Call it once the process has started, so that a failed start leaves the earlier cause. */
  constructor(folder: string) {
    this.#path = join(folder, runMarkerName)
    const found = attempt(() => readFileIfThere(this.#path))
    this.crash = found === undefined ? undefined : crashOf(found)
    attempt(() => {
      writeFileSync(this.#path, JSON.stringify({ boot: bootId() }), { mode: 0o600 })
    })
  }

  /** Records why the process exits. It creates no file, because the disk may have been unmounted. */
  fail(reason: string, atMs: number): void {
    attempt(() => {
      writeFileSync(this.#path, JSON.stringify({ boot: bootId(), cause: causeText(reason), atMs }), { flag: 'r+' })
    })
  }

  remove(): void {
    attempt(() => {
      rmSync(this.#path)
    })
  }
}

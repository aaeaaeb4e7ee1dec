import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatLine } from '../process/logging.js'
import { placeholderName } from './placeholder.js'
import { deviceOf, isNoSpace, probeSpace } from './files.js'

/** Enough for the first writes of the Raft log, and for RocksDB's MANIFEST and OPTIONS files. */
const neededBytes = 1 << 20
const pollMs = 1_000
const logEveryPolls = 60

/**
 * Under systemd, waits until the data folder has space to start in. systemd gives up on a unit that fails five times in a
 * row, so a node that exited would stay down after space has returned. Elsewhere the start fails at once with the same cause.
 */
export async function waitForSpace(name: string, folder: string): Promise<void> {
  if ((process.env['NOTIFY_SOCKET'] ?? '') === '') return
  for (let polls = 0; ; polls++) {
    const reason = shortageOf(folder)
    if (reason === undefined) return
    // The log file is not open yet, and may be on the full disk.
    const fields = { reason, advice: 'free some space; the start then continues' }
    if (polls % logEveryPolls === 0)
      process.stderr.write(`${formatLine(new Date().toISOString(), name, 'error', 'node.waits-for-space', fields)}\n`)
    await sleep(pollMs)
  }
}

/** `raft` and `db` may be on other volumes. Other errors are left to the start, which explains them. */
function shortageOf(folder: string): string | undefined {
  const hasPlaceholder = existsSync(join(folder, placeholderName))
  for (const path of [folder, join(folder, 'raft'), join(folder, 'db')]) {
    // A store's start deletes its placeholder, which frees space on that volume.
    if (hasPlaceholder && deviceOf(path) === deviceOf(folder)) continue
    try {
      probeSpace(path, neededBytes)
    } catch (error) {
      if (isNoSpace(error)) return `the disk of ${path} is full: ${(error as Error).message}`
    }
  }
  return undefined
}

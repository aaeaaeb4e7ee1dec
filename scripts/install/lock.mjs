// @ts-check
// A lock file that lets one process build while the others wait.
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { SetupError } from './setup-error.mjs'
import { say } from './steps.mjs'

/** A first set-up takes over five minutes on a slow or busy machine. The limit only matters if a dead holder's pid was reused. */
const waitMsMax = 1_800_000
/** A lock file that is still empty after this time belongs to a process that died before it wrote its pid. */
const emptyMsMax = 5_000

/**
 * @param {string} path
 * @param {() => Promise<void>} work
 */
export async function withLock(path, work) {
  await acquire(path)
  const release = () => { rmSync(path, { force: true }) }
  process.on('exit', release)
  try {
    await work()
  } finally {
    process.off('exit', release)
    release()
  }
}

/** @param {string} path */
async function acquire(path) {
  const startedMs = Date.now()
  for (let isFirstWait = true; ; ) {
    try {
      writeFileSync(path, String(process.pid), { flag: 'wx' })
      return
    } catch (error) {
      const { code, message } = /** @type {NodeJS.ErrnoException} */ (error)
      if (code !== 'EEXIST') throw new SetupError(`this folder is not set up, and cannot be written to set it up: ${message}`)
    }
    if (Date.now() - startedMs > waitMsMax) {
      throw new SetupError(`another set-up has held ${path} for over ${waitMsMax / 1_000} s; remove the file if no set-up is running`)
    }
    if (isAbandoned(path)) rmSync(path, { force: true })
    else {
      if (isFirstWait) say('another set-up is running in this folder; waiting for it')
      isFirstWait = false
      await sleep(200)
    }
  }
}

/** @param {string} path */
function isAbandoned(path) {
  try {
    const pid = Number(readFileSync(path, 'utf8'))
    if (!pid) return Date.now() - statSync(path).mtimeMs > emptyMsMax
    // A restarted container reuses pids.
    if (pid === process.pid) return true
    process.kill(pid, 0)
    return false
  } catch (error) {
    return /** @type {NodeJS.ErrnoException} */ (error).code === 'ESRCH'
  }
}

// @ts-check
// Ends the processes of a row. Nodes and TiDB leave their parent's process group, so a variable in their environment identifies them.
import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'

export const markVariable = 'QUALIFY_MARK'
/** The time between SIGTERM and SIGKILL, in which a check can delete its folders and network interfaces. */
const graceMs = 5_000
const endMsMax = 120_000

/** @param {string} pid @param {string} file @returns nothing for a process that has exited, or belongs to another user */
function readProc(pid, file) {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8')
  } catch {
    return ''
  }
}

/** A pid may be reused, so `id` also has the process's start time. */
const liveProcesses = () => readdirSync('/proc').filter(name => /^\d+$/.test(name)).flatMap(pid => {
  const stat = readProc(pid, 'stat')
  const [state, parent, ...rest] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return stat === '' || state === 'Z' ? [] : [{ pid, parent, id: `${pid} ${rest[17]}` }]
})

/**
 * Ends the processes whose mark starts with `mark`, and their descendants, which may have cleared their environment.
 * @param {string} mark
 */
export async function endMarked(mark) {
  const signalled = new Set()
  for (const startMs = performance.now(); ; await sleep(50)) {
    const all = liveProcesses()
    const own = new Set(all.filter(({ pid, id }) => signalled.has(id) || `\0${readProc(pid, 'environ')}`.includes(`\0${markVariable}=${mark}`)))
    for (const { pid } of own) for (const child of all) if (child.parent === pid) own.add(child)
    if (own.size === 0) return
    const elapsedMs = performance.now() - startMs
    if (elapsedMs > endMsMax) throw new Error(`the processes ${[...own].map(({ pid }) => pid).join(', ')} of a row do not exit after SIGKILL`)
    for (const { pid, id } of own) {
      if (signalled.has(id) && elapsedMs < graceMs) continue
      signalled.add(id)
      try {
        process.kill(Number(pid), elapsedMs < graceMs ? 'SIGTERM' : 'SIGKILL')
      } catch (error) {
        if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'ESRCH') throw error
      }
    }
  }
}

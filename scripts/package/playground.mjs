// @ts-check
// Runs a playground for the scripts in this folder.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'

/** @typedef {{ ready: boolean, endpoints: string[], pd: { statusAddress: string }[], stores: { statusAddress: string }[] }} Ready */

/**
 * @template T
 * @param {readonly string[]} command  starts a playground; the flags for free ports and a JSON readiness line are appended
 * @param {import('node:child_process').SpawnOptions} options
 * @param {(ready: Ready) => Promise<T>} work
 * @returns {Promise<T>}
 */
export async function withPlayground([program = '', ...args], options, work) {
  const child = spawn(program, [...args, '--pd-port', '0', '--json'], { ...options, detached: true, stdio: ['ignore', 'pipe', 'inherit'] })
  await once(child, 'spawn')
  const closed = once(child, 'close')
  // The whole process group, because npm and its shell do not pass the signal on.
  const stop = () => { if (child.pid !== undefined && child.exitCode === null && child.signalCode === null) process.kill(-child.pid, 'SIGTERM') }
  process.on('exit', stop)
  try {
    const [line] = await Promise.race([once(createInterface({ input: child.stdout }), 'line'), closed.then(() => ['{}'])])
    const ready = /** @type {Ready} */ (JSON.parse(line))
    if (!ready.ready) throw new Error(`the playground did not start: ${line}`)
    return await work(ready)
  } finally {
    process.off('exit', stop)
    stop()
    await closed
  }
}

// @ts-check
import { once } from 'node:events'

const outputMsMax = 2_000

/**
 * Waits until a child has exited and its output is read. A process that it left behind may hold the pipes open, so they are closed
 * shortly after the exit.
 * @param {import('node:child_process').ChildProcess} child
 * @returns {Promise<{ code: number | null, signal: string | null }>}
 */
export async function endOf(child) {
  const closePipes = () => { for (const pipe of child.stdio) pipe?.destroy() }
  // After a stall of this process, timers run before pending reads, and setImmediate runs after them.
  child.once('exit', () => setTimeout(() => setImmediate(closePipes), outputMsMax).unref())
  const [code, signal] = await once(child, 'close')
  return { code, signal }
}

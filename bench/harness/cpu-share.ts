import type { ChildProcess } from 'node:child_process'
import { readFileSync } from 'node:fs'

const lookMs = 5
/** Processor time that was not used is kept up to this. */
const savedMsMax = 20

/**
 * Holds the event loop of each child to a share of a core, by stopping it while it is over: as if each had a slow machine of its own.
 * @returns what ends that
 */
export function limitCpu(children: readonly ChildProcess[], share: number): () => void {
  const usedMs = ({ pid }: ChildProcess): number => parseInt(readFileSync(`/proc/${pid}/schedstat`, 'latin1')) / 1e6
  const accounts = children.map(child => ({ child, allowedMs: usedMs(child), isStopped: false }))
  let lookedAtMs = performance.now()
  const timer = setInterval(() => {
    const passedMs = performance.now() - lookedAtMs
    lookedAtMs += passedMs
    for (const account of accounts.filter(({ child }) => child.exitCode === null && child.signalCode === null)) {
      const used = usedMs(account.child)
      account.allowedMs = Math.min(account.allowedMs + share * passedMs, used + savedMsMax)
      const isOver = used > account.allowedMs
      if (isOver !== account.isStopped) account.child.kill(isOver ? 'SIGSTOP' : 'SIGCONT')
      account.isStopped = isOver
    }
  }, lookMs)
  const end = (): void => {
    clearInterval(timer)
    process.off('exit', end)
    for (const child of children) child.kill('SIGCONT')
  }
  process.on('exit', end)
  return end
}

const terminalIntervalMs = 200
const logIntervalMs = 10_000

/** Shows the rows done so far on standard error while `work` runs: in place on a terminal, and otherwise as an occasional line. */
export async function withProgress<T>(rowsDone: () => number, work: () => Promise<T>): Promise<T> {
  const { stderr } = process
  const startMs = performance.now()
  const show = (): void => {
    const perSecond = Math.round((1_000 * rowsDone()) / (performance.now() - startMs))
    const text = `karst: ${rowsDone()} rows, ${perSecond} a second`
    stderr.write(stderr.isTTY ? `\r${text}\x1b[K` : `${text}\n`)
  }
  const timer = setInterval(show, stderr.isTTY ? terminalIntervalMs : logIntervalMs)
  try {
    return await work()
  } finally {
    clearInterval(timer)
    if (stderr.isTTY) stderr.write('\r\x1b[K')
  }
}

import type { Waterfall } from '../common/metrics/request-trace.js'

const barWidth = 40

export const msText = (ms: number): string => `${ms.toFixed(ms < 10 ? 3 : 0)} ms`

/** Summarises on one line the stages that took at least 5% of the time. */
export function waterfallSummary({ totalMs, stages, blocksRead, versionsSkipped }: Waterfall): string {
  return [
    ...stages.filter(({ ms }) => ms >= totalMs / 20).map(({ name, ms }) => `${name} ${msText(ms)}`),
    ...(blocksRead > 0 ? [`${blocksRead} blocks read`] : []),
    ...(versionsSkipped > 0 ? [`${versionsSkipped} versions skipped`] : []),
  ].join(', ')
}

/** Prints on standard error, because standard output carries the value. */
export function printWaterfall(waterfall: Waterfall | undefined): void {
  const lines =
    waterfall === undefined ? ['karst: request timing is off on this store (server.time-requests)'] : chart(waterfall)
  process.stderr.write(`${lines.join('\n')}\n`)
}

function chart({ totalMs, stages, blocksRead, versionsSkipped }: Waterfall): string[] {
  const line = (name: string, ms: number, rest: string): string =>
    `${name.padEnd(10)}${msText(ms).padStart(10)}  ${rest}`
  const width = (ms: number): number => Math.round((barWidth * ms) / totalMs)
  let beforeMs = 0
  const bars = stages.map(({ name, ms }) => {
    const bar = ' '.repeat(width(beforeMs)) + '█'.repeat(Math.max(1, width(ms)))
    beforeMs += ms
    return line(name, ms, bar)
  })
  return [...bars, line('total', totalMs, `${blocksRead} blocks read, ${versionsSkipped} versions skipped`)]
}

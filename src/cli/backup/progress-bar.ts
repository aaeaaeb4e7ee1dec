import { SingleBar } from 'cli-progress'
import type { Progress } from '../../backup/tasks.js'

export function sizeText(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  return power === 0 ? `${bytes} B` : `${(bytes / 1_024 ** power).toFixed(1)} ${'KMGT'[power - 1]}iB`
}

/** Reports progress, counted in `unit`. */
export type OnProgress = (progress: Progress, unit?: string) => void

/** Shows a progress bar on standard error while `work` runs, if that is a terminal. */
export async function withProgressBar<T>(usualUnit: string, work: (onProgress: OnProgress) => Promise<T>): Promise<T> {
  const format = '{bar} {value}/{total} {unit}, {size}, {duration_formatted}'
  const bar = new SingleBar({ format, clearOnComplete: true, linewrap: true })
  let isStarted = false
  try {
    return await work(({ done, total, bytes }, unit = usualUnit) => {
      const payload = { unit, size: sizeText(bytes) }
      if (!isStarted) bar.start(total, done, payload)
      isStarted = true
      bar.setTotal(total)
      bar.update(done, payload)
    })
  } finally {
    bar.stop()
  }
}

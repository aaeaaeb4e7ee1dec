/** Adds the result of a backup or restore to the cluster's event history. */
import type { ClusterLink } from '../../backup/cluster-link.js'
import { BackupError } from '../../backup/errors.js'
import { ignore } from '../../common/assert.js'
import { error, eventOf, info, type Draft } from '../../health/events/draft.js'
import { plainEnv as env } from '../../health/events/reporter.js'
import { withLink, type LinkOptions } from './link.js'

/** The command's result does not depend on the report, so it does not wait long for a PD that is down. */
const reportMsMax = 5_000

export interface Job<T> {
  /** Such as `a backup to /backups`. */
  readonly what: string
  readonly kind: string
  readonly done: (result: T) => string
}

async function report({ pd }: ClusterLink, draft: Draft): Promise<void> {
  const sentAtMs = env.clock.wallMs()
  await new Promise<void>(resolve => {
    const timer = env.setTimer(reportMsMax, resolve)
    void pd
      .reportEvents({ events: [eventOf(draft, sentAtMs, env.random)], sentAtMs, isBySender: true })
      .catch((failure: unknown) => {
        ignore(failure, 'PD is down, or of a release without the history')
      })
      .finally(() => {
        timer.cancel()
        resolve()
      })
  })
}

/** Like `withLink`. A failure is recorded by its code, because its message may quote keys. */
export const withRecordedLink = <T>(
  options: LinkOptions,
  { what, kind, done }: Job<NoInfer<T>>,
  run: (link: ClusterLink) => Promise<T>,
): Promise<T> =>
  withLink(options, async link => {
    const result = await run(link).catch(async (failure: unknown) => {
      const code = failure instanceof BackupError ? failure.code : (failure as Error).name
      await report(link, error('backup-failed', `${what} failed: ${code}`))
      throw failure
    })
    await report(link, info(kind, done(result)))
    return result
  })

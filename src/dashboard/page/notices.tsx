/** The header's second line: maintenance, the restorable point and change feeds. It is absent if the cluster has none of them. */
import { plural } from '../../common/plural.js'
import type { Overview } from '../api.js'
import { durationText, printable } from '../format.js'
import type { Route } from './route.js'

const namesMax = 3
/** A longer delay is highlighted. */
const lateMs = 60_000

export function Notices({ overview, route }: { readonly overview: Overview; readonly route: Route }) {
  const { maintenance, logBackup, feeds } = overview
  if (maintenance.length === 0 && logBackup === undefined && feeds === undefined) return null
  const pathOf = (name: string): string => (overview.nodes ? `host/${name}` : name.replace('store-', 'store/'))
  return (
    <ul class="notices" aria-label="Maintenance, backup and change feeds">
      {maintenance.length > 0 && (
        <li class="badge warn">
          In maintenance:{' '}
          {maintenance.slice(0, namesMax).map((name, at) => (
            <>
              {at > 0 && ', '}
              <a href={route.href(pathOf(name))}>{printable(name)}</a>
            </>
          ))}
          {maintenance.length > namesMax && ` and ${maintenance.length - namesMax} more`}
        </li>
      )}
      {logBackup && (
        <li class={`badge ${logBackup.isPaused ? 'bad' : logBackup.lagMs > lateMs ? 'warn' : 'plain'}`}>
          Restorable point: {logBackup.hasCheckpoint ? `${durationText(logBackup.lagMs)} old` : 'none yet'}
          {logBackup.isPaused && ', and the log backup is paused'}
        </li>
      )}
      {feeds && (
        <li class={`badge ${feeds.delayMs > lateMs ? 'warn' : 'plain'}`}>
          Change feeds: {durationText(feeds.delayMs)} behind, {plural(feeds.subscriptions, 'subscription')}
        </li>
      )}
    </ul>
  )
}

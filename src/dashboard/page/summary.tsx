import { bytesText, countText, durationText, estimateBytesMin, isSilent, printable, verdictOf } from '../format.js'
import { Figure, usePage } from './parts.js'

const tones = { Healthy: 'good', Degraded: 'warn', Outage: 'bad' }

/** The summary panel. Its height is constant, so that a new problem does not move the buttons below it. */
export function Summary() {
  const {
    overview,
    overview: { stores, causes },
    playground,
    route,
  } = usePage()
  const verdict = verdictOf(overview)
  return (
    <>
      {playground && (
        <p class="scene">
          {playground.scene === '' ? (
            <>
              <b>Playground</b> Inject faults with the buttons. For a workload, start with <code>--demo</code>.
            </>
          ) : (
            <>
              <b>Demo</b> {playground.scene}
            </>
          )}
        </p>
      )}
      <section id="health" tabIndex={-1} class={`panel third ${tones[verdict]}`} aria-label="Health">
        <h2 aria-live="polite">{verdict}</h2>
        {causes.length === 0 ? (
          <p>{stores.length === 0 ? 'PD is waiting for stores.' : 'All stores and regions are healthy.'}</p>
        ) : (
          <ol tabIndex={0} aria-label="Problems, worst first">
            {causes.map(({ text, isOutage }) => (
              <li>
                {printable(text)}
                {isOutage && overview.unavailable && (
                  <>
                    . <a href={route.href('unavailable')}>Which keys?</a>
                  </>
                )}
              </li>
            ))}
          </ol>
        )}
      </section>
      <Figures />
    </>
  )
}

function Figures() {
  const { stores, regions, latest, operatorsRunning, unavailableRegions, underReplicatedRegions } = usePage().overview
  const serving = stores.filter(one => !isSilent(one)).length
  const bytes = stores.reduce((sum, one) => sum + one.regionBytes, 0)
  const failed = typeof latest.readsFailed === 'number' ? latest.readsFailed + latest.writesFailed! : null
  const isMostlyFailing = failed !== null && failed > latest.readsOk! + latest.writesOk!
  return (
    <dl id="figures" class="panel wide figures">
      <Figure
        name="Stores"
        value={serving}
        note={`of ${stores.length} respond`}
        tone={serving < stores.length && 'warn'}
      />
      <Figure
        name="Regions"
        value={regions.toLocaleString('en')}
        note={bytes < estimateBytesMin ? '' : `${bytesText(bytes)} in all replicas`}
      />
      <Figure
        name="Unavailable"
        value={countText(unavailableRegions)}
        note="regions"
        tone={unavailableRegions > 0 && 'bad'}
      />
      <Figure
        name="Under-replicated"
        value={countText(underReplicatedRegions)}
        note="regions"
        tone={underReplicatedRegions > 0 && 'warn'}
      />
      <Figure
        name="Successful reads/s"
        value={countText(latest.readsOk)}
        note={`p99 ${durationText(latest.readOkP99)}`}
      />
      <Figure
        name="Successful writes/s"
        value={countText(latest.writesOk)}
        note={`p99 ${durationText(latest.writeOkP99)}`}
      />
      <Figure
        name="Failed requests/s"
        value={countText(failed)}
        tone={isMostlyFailing && 'bad'}
        note={`${countText(latest.readsFailed)} reads, ${countText(latest.writesFailed)} writes`}
      />
      <Figure name="Operators" value={operatorsRunning} note="running" />
    </dl>
  )
}

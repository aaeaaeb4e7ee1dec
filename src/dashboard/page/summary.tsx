import { bytesText, countText, durationText, plural, printable } from '../format.js'
import { toneOf, usePage } from './parts.js'

const Figure = ({ name, value, note }: { readonly name: string; readonly value: string | number; readonly note: string }) =>
  <div><dt>{name}</dt><dd><b>{value}</b> <span class="muted">{note}</span></dd></div>

/** It has one height whatever is wrong, so that no button below moves away under the pointer. */
export function Summary() {
  const { overview: { stores, regions, latest, operatorsRunning, problems, problemCount }, playground } = usePage()
  const serving = stores.filter(one => toneOf(one.condition) !== 'bad')
  const bytes = stores.reduce((sum, one) => sum + one.regionBytes, 0)
  return <>
    {playground && <p class="scene">
      {playground.scene === '' ? <><b>Playground</b> Inject faults with the buttons. For a workload, start with <code>--demo</code>.</>
        : <><b>Demo</b> {playground.scene}</>}
    </p>}
    <section id="health" class={`panel third ${problemCount === 0 ? 'good' : 'bad'}`} aria-label="Health">
      <h2 aria-live="polite">{problemCount === 0 ? 'Healthy' : plural(problemCount, 'problem')}</h2>
      {problemCount === 0 ? <p>{stores.length === 0 ? 'PD is waiting for stores.' : 'All stores and regions are healthy.'}</p>
        : <ul tabIndex={0} aria-label="Problems">{problems.map(text => <li>{printable(text)}</li>)}</ul>}
    </section>
    <dl id="figures" class="panel wide">
      <Figure name="Stores" value={serving.length} note={`of ${stores.length} serve`} />
      <Figure name="Regions" value={regions.toLocaleString('en')} note={`${bytesText(bytes)} stored`} />
      <Figure name="Reads/s" value={countText(latest.reads)} note={`p99 ${durationText(latest.readP99)}`} />
      <Figure name="Writes/s" value={countText(latest.writes)} note={`p99 ${durationText(latest.writeP99)}`} />
      <Figure name="Operators" value={operatorsRunning} note="running" />
    </dl>
  </>
}

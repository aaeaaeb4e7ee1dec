import { useState } from 'preact/hooks'
import { plural } from '../../common/plural.js'
import type { Overview, PlaygroundZone } from '../api.js'
import { bytesText, durationText, isSilent, leadersOf, printable } from '../format.js'
import { fetchApi, useApi, useTicks } from './data.js'
import { Badge, Panel, Table, toneOf, usePage } from './parts.js'
import { ActionButton } from './topology.js'

const help =
  'Stores by their zone label, and what they report about each other in their heartbeats. The traffic is that between stores, ' +
  'after compression: Raft messages and snapshots. It leaves out clients and PD.'
const zonesShownMax = 12
const playgroundRefreshMs = 2_000

export const zonesOf = ({ stores }: Overview): string[] =>
  [...new Set(stores.flatMap(store => store.zone ?? store.labels.zone ?? []))].sort((left, right) =>
    left.localeCompare(right, 'en', { numeric: true }),
  )

const rateText = (bytes: number | null): string => (bytes === null ? '–' : `${bytesText(bytes)}/s`)

export function Zones() {
  const {
    overview,
    overview: { zoneLinks },
  } = usePage()
  const zones = zonesOf(overview)
  if (zones.length < 2) return null
  const tools = zones.length > zonesShownMax && (
    <span class="muted">
      the first {zonesShownMax} of {zones.length}
    </span>
  )
  return (
    <Panel id="zones" title="Zones" help={help} tools={tools}>
      <div class="zones">
        {zones.slice(0, zonesShownMax).map(zone => (
          <ZoneCard key={zone} zone={zone} />
        ))}
      </div>
      <Table
        label="Links between zones"
        empty="No store has reported a link to another zone yet."
        head={['From', 'To', 'Link', '#Round trip', '#Traffic', '#Saved by compression']}
        rows={zoneLinks.map(link => [
          printable(link.from),
          printable(link.to),
          <Badge word={link.isConnected ? 'up' : 'disconnected'} />,
          durationText(link.rttMs),
          rateText(link.bytesPerSecond),
          rateText(link.savedBytesPerSecond),
        ])}
      />
    </Panel>
  )
}

function ZoneCard({ zone }: { readonly zone: string }) {
  const { overview, playground } = usePage()
  const stores = overview.stores.filter(store => (store.zone ?? store.labels.zone) === zone)
  const serving = stores.filter(store => !isSilent(store))
  const leaders = serving.reduce((sum, store) => sum + leadersOf(overview, store), 0)
  const own = playground?.zones?.find(one => one.name === zone)
  const condition = serving.length === stores.length ? 'up' : serving.length > 0 ? 'degraded' : 'no answer'
  return (
    <div class={`site ${toneOf(condition)}`} role="group" aria-label={`zone ${printable(zone)}`}>
      <p>
        <b>zone {printable(zone)}</b> <Badge word={own?.isCutOff === true ? 'cut off' : condition} />
      </p>
      <p class="muted">
        {serving.length} of {plural(stores.length, 'store')} up, {plural(leaders, 'leader')}
      </p>
      {own && (
        <div class="actions">
          <ActionButton
            id={own.id}
            action={own.isCutOff ? 'heal-zone' : 'cut-zone'}
            text={own.isCutOff ? 'Reconnect zone' : 'Cut off zone'}
          />
        </div>
      )}
    </div>
  )
}

/** Shown when PD has no data. The member that serves this page may be in the zone that the playground has cut off. */
export function CutZones() {
  const [presses, setPresses] = useState(0)
  const zones = useApi('playground', {}, [useTicks(playgroundRefreshMs), presses]).value?.zones ?? []
  const reconnect = ({ id }: PlaygroundZone): void => {
    void fetchApi('playground', { action: 'heal-zone', id }, 'POST').then(() => {
      setPresses(count => count + 1)
    })
  }
  if (!zones.some(zone => zone.isCutOff)) return null
  return (
    <>
      {zones.map(zone =>
        zone.isCutOff ? (
          <p>
            The playground has cut off zone {zone.name}.{' '}
            <button class="primary" onClick={() => reconnect(zone)}>
              Reconnect zone
            </button>
          </p>
        ) : (
          <p>
            <a href={`${zone.dashboard}#zones`}>Open the dashboard of zone {zone.name}</a>
          </p>
        ),
      )}
    </>
  )
}

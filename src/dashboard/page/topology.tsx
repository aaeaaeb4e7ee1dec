import { useState } from 'preact/hooks'
import { plural } from '../../common/plural.js'
import type { Action, Fault, StoreRow } from '../api.js'
import { hostsOf, isSilent, leadersOf, plainHostOf, printable, uptimeText } from '../format.js'
import { Badge, Bar, colourOf, HostLink, isRepeated, Link, Panel, toneOf, usePage } from './parts.js'

const help =
  'PD members, TiDB servers, and stores by zone and node. Members and stores have pages. ' +
  '"No answer" means that the last probe failed. PD marks ' +
  'a store disconnected when its heartbeats stop, and replaces its replicas once it is down. Playground buttons inject real faults.'

/** With more stores than this, the topology shows only their names. */
const cardsMax = 32
const words: Record<Fault, readonly [cause: string, heal: string]> = {
  kill: ['Kill', 'Restart'],
  pause: ['Pause', 'Resume'],
  slow: ['Slow disk', 'Repair disk'],
  cut: ['Cut off', 'Reconnect'],
}

function grouped(stores: readonly StoreRow[], by: (store: StoreRow) => string): [string, StoreRow[]][] {
  const groups = new Map<string, StoreRow[]>()
  for (const store of stores) if (groups.get(by(store))?.push(store) === undefined) groups.set(by(store), [store])
  return [...groups].sort(([left], [right]) => left.localeCompare(right, 'en', { numeric: true }))
}

export function Topology() {
  const {
    overview,
    overview: { members, stores },
    route,
  } = usePage()
  const nodes = new Map(hostsOf(overview).flatMap(host => host.stores.map(store => [store, host])))
  const hostOf = (store: StoreRow): string => (overview.nodes && nodes.get(store)?.name) ?? plainHostOf(store)
  return (
    <Panel id="topology" title="Topology" help={help} width="wide">
      <ul class="members">
        {members.map(({ name, address, role, answers }) => (
          <li>
            <a class="link" href={route.href(`pd/${name}`)}>
              PD {printable(name)}
            </a>{' '}
            <span class="muted">{printable(address)}</span> <Badge word={answers ? role : 'no answer'} />
          </li>
        ))}
      </ul>
      <TidbServers />
      <div class={stores.length > cardsMax ? 'zones many' : 'zones'}>
        {grouped(stores, store => store.zone ?? store.labels.zone ?? '').map(([zone, inZone]) => (
          <div class="zone" key={zone}>
            <h3>{zone === '' ? 'no zone' : `zone ${printable(zone)}`}</h3>
            {grouped(inZone, hostOf).map(([host, onHost]) => (
              <div class="host">
                <h4>
                  <HostLink name={nodes.get(onHost[0]!)?.name ?? host} text={host} />
                  {overview.nodes && nodes.has(onHost[0]!) && (
                    <>
                      {' '}
                      <Badge word={nodes.get(onHost[0]!)!.condition!} />
                    </>
                  )}
                </h4>
                {onHost.map(store => (
                  <StoreCard key={store.storeId} store={store} />
                ))}
              </div>
            ))}
          </div>
        ))}
      </div>
    </Panel>
  )
}

function TidbServers() {
  const { tidbServers, atMs } = usePage().overview
  if (tidbServers.length === 0) return null
  return (
    <ul id="tidb-servers" class="members">
      {tidbServers.map(({ address, isRunning, keyspace, version, startedAtMs }) => {
        const uptime = isRunning && startedAtMs !== null && `up ${uptimeText(Math.max(0, atMs - startedAtMs))}`
        const details = [version, keyspace !== null && `keyspace ${keyspace}`, uptime].filter(Boolean)
        return (
          <li>
            TiDB {printable(address)} <span class="muted">{printable(details.join(' · '))}</span>{' '}
            <Badge word={isRunning ? 'up' : 'stopped'} />
          </li>
        )
      })}
    </ul>
  )
}

function StoreCard({ store, store: { storeId, condition, regions } }: { readonly store: StoreRow }) {
  const { overview, playground } = usePage()
  const leaders = leadersOf(overview, store)
  const fault = playground?.stores.find(one => one.storeId === storeId)?.fault
  const offered = fault === null ? playground!.faults : fault === undefined ? [] : [fault]
  return (
    <div class={`store ${toneOf(condition)}`} role="group" aria-label={`store ${storeId}`}>
      <p>
        <Link subject="store" name={storeId} /> <Badge word={condition} />
      </p>
      {overview.stores.length <= cardsMax && (
        <>
          <p class="muted">
            {isSilent({ condition }) ? 'holds' : `leads ${leaders} of`} {plural(regions, 'region')}
          </p>
          <Bar share={isSilent({ condition }) ? 0 : leaders / regions} colour={colourOf(overview, storeId)} />
        </>
      )}
      <div class="actions">
        {/* A fault and its cure are one element, which keeps the keyboard focus. */}
        {offered.map(one => (
          <ActionButton key={one} action={fault ? 'heal' : one} id={storeId} text={words[one][fault ? 1 : 0]} />
        ))}
      </div>
    </div>
  )
}

export function ActionButton({ action, id, text }: Action & { readonly text: string }) {
  const { act } = usePage()
  const [isBusy, setBusy] = useState(false)
  const onClick = (event: MouseEvent): void => {
    if (isBusy || isRepeated(event)) return
    setBusy(true)
    void act({ action, id }).then(() => {
      setBusy(false)
    })
  }
  return (
    <button
      class={action.startsWith('heal') ? 'primary' : ''}
      aria-disabled={isBusy}
      onClick={onClick}
      onKeyDown={event => event.repeat && event.key === 'Enter' && event.preventDefault()}
    >
      {text}
    </button>
  )
}

/** The page of one host: its stores, disks, version, restarts, CPU, memory and encryption. */
import { plural } from '../../common/plural.js'
import { diskLabel } from '../../meta/nodes.js'
import type { StoreRow } from '../api.js'
import { bytesText, estimateText, hostsOf, isSilent, leadersOf, printable, uptimeText } from '../format.js'
import { History } from './history.js'
import { Badge, Figure, Link, Panel, Table, usePage } from './parts.js'
import { DiskUse } from './tables.js'

const sum = (stores: readonly StoreRow[], of: (store: StoreRow) => number | undefined): number =>
  stores.reduce((total, store) => total + (of(store) ?? 0), 0)

export function HostPage({ name }: { readonly name: string }) {
  const { overview, route } = usePage()
  const host = hostsOf(overview).find(one => one.name === name)
  const stores = host?.stores ?? []
  const distinct = (of: (store: StoreRow) => string | undefined): string[] => [
    ...new Set(stores.flatMap(store => of(store) || [])),
  ]
  const zones = distinct(store => store.zone ?? store.labels.zone).map(zone => `zone ${zone}`)
  const responding = stores.filter(store => !isSilent(store))
  return (
    <>
      <section id="host" tabIndex={-1} class="panel" aria-labelledby="host-title">
        <header>
          <h2 id="host-title">Host {printable(name)}</h2>
          {host?.condition && <Badge word={host.condition} />}
          <span class="muted">
            {printable([...distinct(store => store.address.replace(/:\d+$/, '')), ...zones].join(' · '))}
          </span>
          <div class="tools">
            <a href={route.href('topology')}>All nodes</a>
          </div>
        </header>
        {host === undefined ? (
          <p class="empty">PD knows no such host, or it has been removed.</p>
        ) : (
          <dl class="figures">
            <Figure
              name="Stores"
              value={responding.length}
              note={`of ${stores.length} respond`}
              tone={responding.length < stores.length && 'warn'}
            />
            <Figure
              name="Data"
              value={estimateText(sum(stores, store => store.regionBytes))}
              note={`in ${plural(
                sum(stores, store => store.regions),
                'replica',
              )}`}
            />
            <Figure name="Version" value={printable(distinct(store => store.version).join(', ')) || '–'} note="" />
            <Figure name="Restarts" value={sum(stores, store => store.restarts)} note="of its stores, in the history" />
            <Resources stores={responding} />
          </dl>
        )}
      </section>
      {host && <HostStores stores={stores} />}
      {host && <Disks stores={stores} />}
      <History node={name} storeIds={stores.map(store => store.storeId)} />
    </>
  )
}

const encryptionNotes = { on: 'at rest', partly: 'plaintext is left', off: 'data is plaintext' }

/** A sum is shown only if it covers every store that responds. */
function Resources({ stores }: { readonly stores: readonly StoreRow[] }) {
  const machine = stores.every(store => store.process !== undefined) ? stores[0]?.process : undefined
  const states = [...new Set(stores.map(store => store.encryption))]
  const encryption = states.includes(undefined) ? undefined : states.length > 1 ? 'partly' : states[0]
  return (
    <>
      <Figure
        name="CPU"
        value={
          machine ? `${Math.round((100 * sum(stores, store => store.process?.coresBusy)) / machine.cores)} %` : '–'
        }
        note={machine ? `of ${plural(machine.cores, 'core')}, by its stores` : ''}
      />
      <Figure
        name="Memory"
        value={machine ? bytesText(sum(stores, store => store.process?.residentBytes)) : '–'}
        note={machine ? `of ${bytesText(machine.memoryBytes)}, by its stores` : ''}
      />
      <Figure
        name="Encryption"
        value={encryption ?? '–'}
        note={encryption ? encryptionNotes[encryption] : ''}
        tone={encryption === 'partly' && 'warn'}
      />
    </>
  )
}

function HostStores({ stores }: { readonly stores: readonly StoreRow[] }) {
  const { overview } = usePage()
  return (
    <Panel
      id="host-stores"
      title="Stores"
      width="wide"
      isLinked={false}
      help="The stores of this host. Restarts and crashes are those that the history still holds."
    >
      <Table
        label="Stores of this host"
        empty=""
        head={['Store', 'Condition', 'Address', 'Version', '#Uptime', '#Restarts', '#Crashes', '#Leaders', '#Regions']}
        rows={stores.map(store => [
          <Link subject="store" name={store.storeId} />,
          <Badge word={store.condition} />,
          printable(store.address),
          printable(store.version),
          isSilent(store) || !store.startedAtMs ? '–' : uptimeText(Math.max(0, overview.atMs - store.startedAtMs)),
          store.restarts,
          store.crashes,
          isSilent(store) ? '–' : leadersOf(overview, store),
          store.regions,
        ])}
      />
    </Panel>
  )
}

/** The stores of a disk each report their share of it. One that does not respond has no current figures. */
function Disks({ stores }: { readonly stores: readonly StoreRow[] }) {
  const diskOf = (store: StoreRow): string => store.labels[diskLabel] ?? `store ${store.storeId}`
  const disks = [...new Set(stores.map(diskOf))].map(disk => stores.filter(store => diskOf(store) === disk))
  const rowOf = (all: readonly StoreRow[]) => {
    const responding = all.filter(store => !isSilent(store))
    const total = (of: (store: StoreRow) => number): number => (sum(responding, of) * all.length) / responding.length
    const trouble = responding.find(({ condition }) =>
      ['disk hangs', 'disk full', 'slow', 'low space'].includes(condition),
    )
    return [
      all.map(store => store.storeId).join(', '),
      <Badge word={responding.length === 0 ? 'unknown' : (trouble?.condition ?? 'up')} />,
      responding.length === 0 ? (
        '–'
      ) : (
        <DiskUse capacityBytes={total(one => one.capacityBytes)} availableBytes={total(one => one.availableBytes)} />
      ),
    ]
  }
  return (
    <Panel
      id="disks"
      title="Disks"
      width="third"
      isLinked={false}
      help="One row for each file system. If none of its stores responds, the history below may say why."
    >
      <Table label="Disks" empty="" head={['Stores', 'Condition', 'Space']} rows={disks.map(rowOf)} />
    </Panel>
  )
}

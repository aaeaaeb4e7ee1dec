/** The page of one store or PD member. */
import { plural } from '../../common/plural.js'
import type { NodeStats, NodeView } from '../api.js'
import { bytesText, countText, durationText, hostsOf, isSilent, printable, uptimeText } from '../format.js'
import { useApi } from './data.js'
import { History } from './history.js'
import { Badge, Figure, HostLink, Link, Panel, Table, usePage } from './parts.js'
import { Slowest } from './tables.js'

const percentText = (share: number): string => `${Math.round(100 * share)} %`

export function NodePage({ role, name }: Pick<NodeView, 'role' | 'name'>) {
  const { overview, route } = usePage()
  const { value, failure } = useApi('node', { role, name }, overview.atMs)
  const store = role === 'store' ? overview.stores.find(one => String(one.storeId) === name) : undefined
  const member = role === 'pd' ? overview.members.find(one => one.name === name) : undefined
  const condition = store?.condition ?? (member && (member.answers ? member.role : 'no answer'))
  const host = store && hostsOf(overview).find(one => one.stores.includes(store))
  const figures = failure === undefined ? value?.figures : undefined
  const labels = Object.entries(value?.labels ?? {})
    .filter(([label]) => !label.startsWith('karst'))
    .map(pair => pair.join('='))
  return (
    <>
      <section id="node" tabIndex={-1} class="panel" aria-labelledby="node-title">
        <header>
          <h2 id="node-title">
            {role === 'pd' ? 'PD' : 'Store'} {printable(name)}
          </h2>
          {condition && <Badge word={condition} />}
          <span class="muted">{printable([value?.address ?? '', ...labels].join(' · '))}</span>
          <div class="tools">
            {host && <HostLink name={host.name} text="Its host" />}
            {store && <Link subject="store" name={name} text="Scheduling" />}
            <a href={route.href('topology')}>All nodes</a>
          </div>
        </header>
        {figures ? (
          <Resources figures={figures} version={value!.version} />
        ) : (
          <p class="empty">
            {failure?.text ?? (value === undefined ? 'Measuring…' : 'This node does not report its figures.')}
            {store && isSilent(store) && ` Its last heartbeat was ${uptimeText(store.silentMs)} ago.`}
          </p>
        )}
      </section>
      {figures && <Requests figures={figures} />}
      {figures && value?.slowest && <Slowest ofStore={value.slowest} />}
      {store && <History storeIds={[store.storeId]} />}
    </>
  )
}

function Resources({
  figures: { process, disk, uptimeMs, coprocessor },
  version,
}: {
  figures: NodeStats
  version: string
}) {
  return (
    <dl class="figures">
      <Figure
        name="CPU"
        value={process ? percentText(process.coresBusy) : '–'}
        note={process ? `of one core; ${plural(process.cores, 'core')}` : ''}
      />
      <Figure
        name="Memory"
        value={process ? bytesText(process.residentBytes) : '–'}
        note={process ? `of ${bytesText(process.memoryBytes)}` : ''}
      />
      <Figure
        name="Disk free"
        value={disk ? bytesText(disk.availableBytes) : '–'}
        note={disk ? `of ${bytesText(disk.capacityBytes)}` : ''}
      />
      <Figure name="Uptime" value={uptimeText(uptimeMs)} note="" />
      <Figure name="Version" value={printable(version)} note="" />
      {coprocessor && (
        <>
          <Figure
            name="Coprocessor requests/s"
            value={countText(coprocessor.coprocessorOk)}
            note={`${countText(coprocessor.coprocessorFailed)} failed`}
          />
          <Figure name="Coprocessor rows/s" value={countText(coprocessor.coprocessorRows)} note="scanned" />
          <Figure
            name="Coprocessor workers"
            value={percentText(coprocessor.coprocessorThreads)}
            note={`of one thread; ${plural(coprocessor.tasks, 'task')}`}
          />
        </>
      )}
    </dl>
  )
}

const Requests = ({ figures }: { readonly figures: NodeStats }) => (
  <Panel
    id="requests"
    title="Requests and latency"
    isLinked={false}
    help="Rates and latencies over the last second, measured in this node. Latencies are those of successful requests."
  >
    <Table
      label="Requests"
      empty="No requests since the node started."
      head={['Request', '#Successful/s', '#Failed/s', '#p50', '#p99', '#p99 since start']}
      rows={figures.requests.map(({ kind, ok, failed, p50, p99, p99SinceStart }) => [
        kind,
        countText(ok),
        countText(failed),
        durationText(p50),
        durationText(p99),
        durationText(p99SinceStart),
      ])}
    />
  </Panel>
)

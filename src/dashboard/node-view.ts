/** The page of one store or PD member. It samples the node twice, so its rates are current even if nobody looked before. */
import { notFound } from '../common/http/api-error.js'
import { parameter } from '../common/http/input.js'
import { storeId } from '../common/ids.js'
import type { Leadership } from '../pd/leadership.js'
import { attemptOf, expecting, storeRef } from '../transport/api.js'
import { coprocessorRates, outcomesSince, perSecond, quantile, type Sample } from './activity.js'
import type { Disk, NodeStats, NodeView } from './api.js'
import { rounded } from './format.js'
import { responseMsMax, rowsMax, slowRows, slowWithinMs } from './store-probe.js'
import type { DashboardPort } from './survey.js'

const windowMs = 1_000

/** Rejects with ApiError. */
export async function nodeViewOf(
  port: DashboardPort,
  leadership: Leadership,
  query: URLSearchParams,
): Promise<NodeView> {
  const role = parameter(query, 'role').choice(['store', 'pd'])
  return role === 'store'
    ? await storeView(port, leadership, parameter(query, 'name').id())
    : await memberView(port, parameter(query, 'name').text())
}

async function storeView(port: DashboardPort, { liveness }: Leadership, id: number): Promise<NodeView> {
  const store = port.pd.state.stores.get(storeId(id))
  if (store === undefined || store.state === 'tombstone')
    throw notFound(`PD knows no store ${id}, or it has been removed`)
  const { address, version, labels } = store
  const channel = expecting(storeRef(id), port.openChannel(address))
  const samples = await twice(port, async () => {
    const response = await channel.call(
      'StoreVitals',
      { slowMax: rowsMax, slowWithinMs },
      { ...attemptOf(responseMsMax), countsLookUp: true },
    )
    return response.answered && response.result.ok ? response.result.value : undefined
  }).finally(() => {
    channel.close()
  })
  const { capacityBytes = 0, availableBytes = 0 } = liveness.statsOf(store.storeId) ?? {}
  const disk = capacityBytes === 0 ? null : { capacityBytes, availableBytes }
  const view = { role: 'store', name: String(id), address, version, labels } as const
  return samples === null
    ? { ...view, figures: null }
    : { ...view, figures: statsOf(...samples, disk), slowest: slowRows(id, samples[0]) }
}

async function memberView(port: DashboardPort, name: string): Promise<NodeView> {
  const member = port.members().find(one => one.name === name)
  if (member === undefined) throw notFound(`PD has no member ${JSON.stringify(name.substring(0, 80))}`)
  const samples = await twice(port, () => port.sampleMember(name))
  const last = samples?.[0]
  const figures = samples && statsOf(...samples, samples[0].disk)
  return { role: 'pd', name, address: member.address, version: last?.version ?? '', labels: {}, figures }
}

/** @returns the later sample, then the earlier one. null: the node did not respond to both requests */
async function twice<T>({ env }: DashboardPort, sample: () => Promise<T | undefined>): Promise<readonly [T, T] | null> {
  const before = await sample()
  if (before === undefined) return null
  await new Promise<void>(resolve => {
    env.setTimer(windowMs, resolve)
  })
  const now = await sample()
  return now === undefined ? null : [now, before]
}

function statsOf(now: Sample, earlier: Sample, disk: Disk | null): NodeStats {
  const before = now.uptimeMs < earlier.uptimeMs ? undefined : earlier
  const ms = now.uptimeMs - (before?.uptimeMs ?? 0)
  const { process, coprocessor } = now
  const requests = now.requests.map(({ kind }) => {
    const recent = outcomesSince(now, before, one => one === kind)
    const ever = outcomesSince(now, undefined, one => one === kind)
    return {
      kind,
      ok: rounded(perSecond(recent.okCount, ms)),
      failed: rounded(perSecond(recent.failedCount, ms)),
      p50: quantile(recent.ok, 0.5),
      p99: quantile(recent.ok, 0.99),
      p99SinceStart: quantile(ever.ok, 0.99),
    }
  })
  return {
    uptimeMs: now.uptimeMs,
    disk,
    requests: requests.sort((left, right) => left.kind.localeCompare(right.kind)),
    process:
      process === undefined
        ? null
        : {
            cores: process.cores,
            residentBytes: process.residentBytes,
            memoryBytes: process.memoryBytes,
            coresBusy: rounded(perSecond(process.cpuMs - (before?.process?.cpuMs ?? 0), ms) / 1_000),
          },
    coprocessor:
      coprocessor === undefined
        ? null
        : { ...coprocessorRates(coprocessor, before?.coprocessor, ms), tasks: coprocessor.tasks },
  }
}

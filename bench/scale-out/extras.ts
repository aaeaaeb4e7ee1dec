/** The parts of `karst bench scale-out` besides its table. */
import { setTimeout as sleep } from 'node:timers/promises'
import { textOf } from '../../src/runtime/process/cgroups.js'
import { BenchError, median, type LoadFigures } from '../harness/figures.js'
import { keylessLoad, runNative } from '../systems/native-load.js'
import { bytesField, frame, message, numberField } from '../systems/protobuf.js'
import { processCpuMs } from './cpu-caps.js'
import type { NodeCluster } from './node-cluster.js'

export interface IdleCost {
  /** Medians over the stores. PSS divides each shared page, such as Node's code, among the processes that map it. */
  readonly rssMib: number
  readonly pssMib: number
  readonly cpuPercent: number
}

/** A new store sends frequent heartbeats, its regions become quiet, and V8 collects the garbage of its start. */
const idle = { waitSeconds: 45, seconds: 15 }

export async function idleCost({ storePids }: NodeCluster, signal: AbortSignal): Promise<IdleCost> {
  await sleep(1_000 * idle.waitSeconds, undefined, { signal })
  const before = storePids.map(processCpuMs)
  await sleep(1_000 * idle.seconds, undefined, { signal })
  const cpuPercent = median(storePids.map((pid, at) => (processCpuMs(pid) - before[at]!) / idle.seconds / 10))
  const mibOf = (name: string): number =>
    median(
      storePids.map(
        pid => Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(textOf(`/proc/${pid}/smaps_rollup`))?.[1]) / 1_024,
      ),
    )
  return { rssMib: mibOf('Rss'), pssMib: mibOf('Pss'), cpuPercent }
}

export interface Growth {
  readonly stores: readonly [before: number, after: number]
  /** Operations per second: before, in the worst window afterwards, and in the last. */
  readonly before: number
  readonly lowest: number
  readonly after: number
  /** From the node's start to `gainedAt`; undefined if there was no lasting gain. */
  readonly seconds: number | undefined
  /** Operations in each second from the node's start. */
  readonly rates: readonly number[]
}

const growth = { windowSeconds: 5, secondsMax: 120, afterSeconds: 30 }

interface RateWindow {
  /** When it ended, from the node's start. */
  readonly seconds: number
  readonly rate: number
}

/** The end of the first window that reached `higher`, unless a later one fell below `before`: that was a swing before the moves. */
export function gainedAt(windows: readonly RateWindow[], before: number, higher: number): number | undefined {
  return windows.slice(windows.findLastIndex(({ rate }) => rate < before) + 1).find(({ rate }) => rate >= higher)
    ?.seconds
}

/** Adds a node to a cluster that is under load. @param cap  limits the new stores like the others */
export async function addNode(
  cluster: NodeCluster,
  cap: (pids: readonly number[]) => void,
  signal: AbortSignal,
): Promise<Growth> {
  const marks: { readonly done: number; readonly atMs: number }[] = []
  const mark = async (): Promise<void> => {
    await sleep(1_000, undefined, { signal })
    marks.push({ done: (await cluster.clients.count()).done, atMs: performance.now() })
  }
  const rateOf = (seconds: number): number => {
    const [first, last] = [marks.at(-1 - seconds)!, marks.at(-1)!]
    return (1_000 * (last.done - first.done)) / (last.atMs - first.atMs)
  }
  while (marks.length <= growth.windowSeconds) await mark()
  const [before, storesBefore, startedMs] = [rateOf(growth.windowSeconds), cluster.stores.length, performance.now()]
  const pids = (await cluster.addNode()).map(store => store.pid)
  cap(pids)
  const higher = (before * (1 + cluster.stores.length / storesBefore)) / 2
  const rates: number[] = []
  const windows: RateWindow[] = []
  let passed = 0
  let seconds: number | undefined
  while (passed < (seconds === undefined ? growth.secondsMax : seconds + growth.afterSeconds)) {
    await mark()
    passed = (performance.now() - startedMs) / 1_000
    rates.push(Math.round(rateOf(1)))
    windows.push({ seconds: passed, rate: rateOf(growth.windowSeconds) })
    seconds = gainedAt(windows, before, higher)
  }
  const lowest = Math.min(...windows.map(({ rate }) => rate))
  return {
    stores: [storesBefore, cluster.stores.length],
    before,
    lowest,
    after: rateOf(growth.windowSeconds),
    seconds,
    rates,
  }
}

export interface TsoCeiling {
  readonly streams: number
  readonly requestsPerSecond: number
  readonly p99Ms: number
  /** PD's CPU time as a share of a core. */
  readonly pdShare: number
}

const tso = { streams: 64, warmUpSeconds: 2, seconds: 3, responseBytesMin: 20 }

/** Each stream has a connection of its own and one request for one timestamp in flight, like a client that has nothing to batch. */
export async function tsoCeiling({ pd, pdPid, admin }: NodeCluster, signal: AbortSignal): Promise<TsoCeiling> {
  const bytes = frame(message(bytesField(1, numberField(1, admin.connection.pd.clusterId)), numberField(2, 1)))
  const template = {
    share: 1,
    answerMin: tso.responseBytesMin,
    bytes,
    digits: 0,
    keys: [],
    values: { bytes: 0, at: [] },
    path: '/pdpb.PD/Tso',
  }
  const load = {
    ...keylessLoad,
    address: pd.address,
    connections: tso.streams,
    isStreaming: true,
    templates: [template],
  }
  const run = (seconds: number): Promise<LoadFigures> => runNative({ ...load, program: 'etcd', seconds }, signal)
  await run(tso.warmUpSeconds)
  const beforeMs = processCpuMs(pdPid)
  const { perSecond, p99, seconds, failed, firstError } = await run(tso.seconds)
  if (failed > 0) throw new BenchError(`${failed} timestamp requests failed: ${firstError ?? ''}`)
  return {
    streams: tso.streams,
    requestsPerSecond: perSecond,
    p99Ms: p99,
    pdShare: (processCpuMs(pdPid) - beforeMs) / seconds / 1_000,
  }
}

import { defaultStoreConfig } from '../../store/config.js'
import type { ClusterPlan } from '../cluster/plan.js'
import { type FaultKind, type FaultPlan, drawFaults } from '../faults.js'
import { calmLinks } from '../links.js'
import type { SimRandom } from '../random.js'
import type { FaultName, Settings } from './options.js'

/** The fault names that must all be allowed for each kind to occur. Wipes are off, because they cannot be combined with replica moves. */
const needs: Readonly<Record<FaultKind, readonly FaultName[] | undefined>> = {
  kill: ['kill'],
  powerLoss: ['powerLoss'],
  killAll: ['powerLoss'],
  pause: ['pause'],
  partition: ['partition'],
  reset: ['partition'],
  clog: ['network'],
  slowDisk: ['disk'],
  syncFailure: ['disk'],
  wipe: undefined,
  wallJump: ['clock'],
  sleepAlone: ['pause', 'partition'],
  lostInTime: ['partition', 'clock'],
  pdLeader: ['kill', 'powerLoss', 'pause', 'partition', 'clock'],
}

/** Caps that let a program make progress between faults: faults end soon, and most new leaders are left alone. */
const troubleMeanMsMax = 1_000
const churnMax = 0.3
const lossMax = 0.03
const syncMeanMsMax = 10

/** The plan for a user's program: ordinary settings, and faults of the allowed kinds. */
export function drawProgramPlan(
  random: SimRandom,
  settings: Pick<Settings, 'stores' | 'pd' | 'faults' | 'faultsMs'>,
): ClusterPlan {
  const { stores, pd, faults: allowed } = settings
  const drawn = { stores: random.pick([3, 3, 4, 5])!, pd: random.pick([1, 1, 3])! }
  const may = (...names: readonly FaultName[]): boolean => names.every(name => allowed.has(name))
  const mean = (low: number, high: number): number => {
    const ms = random.chance(0.5) ? Math.round(random.between(low, high)) : 0
    return may('regions') ? ms : 0
  }
  const stalls = random.chance(0.3) && may('disk')
  return {
    stores: stores ?? drawn.stores,
    pds: pd ?? drawn.pd,
    safetyMs: settings.faultsMs,
    faults: only(drawFaults(random.fork('faults')), may),
    store: { ...defaultStoreConfig, checksInvariants: true, regionHeartbeatMs: 1_000, storeHeartbeatMs: 700 },
    pd: { storeDisconnectMs: 3_000, maxStoreDownMs: 10_000, operatorTimeoutMs: 5_000 },
    disk: {
      inlineBytesMax: 16 << 10,
      persistChance: 0.01,
      stallChance: stalls ? 0.01 : 0,
      stallMeanMs: 80,
      slowReadChance: 0,
    },
    diskFaults: { rot: 0, log: 0, full: 0 },
    raft: { loss: 0, duplicate: 0, lateMs: 20 },
    admin: {
      split: 0,
      transfer: mean(300, 3_000),
      move: mean(1_000, 5_000),
      pdOperators: 0,
      nearLoss: 0,
      replace: 0,
      merge: 0,
    },
    clients: 0,
    loops: 0,
    keys: 0,
    valueBytes: 0,
    thinkMs: 0,
    fleetingMs: 0,
    probeMs: 0,
    pdProbeMs: 0,
    oldMessagesMs: 0,
    bootstrapKills: 0,
    barrierMs: 0,
    transactions: {
      clients: 0,
      most: 0,
      workload: 'bank',
      keys: 0,
      thinkMs: 0,
      lockTtlMs: 3_000,
      isCut: false,
      death: 0,
      nap: 0,
    },
    placement: undefined,
    schedulersMs: 0,
    pdMembersMs: 0,
    checksMs: 0,
    sweepsRows: true,
  }
}

function only(drawn: FaultPlan, may: (...names: readonly FaultName[]) => boolean): FaultPlan {
  const rates = Object.fromEntries(
    Object.entries(drawn.rates).map(([kind, rate]) => {
      const wanted = needs[kind as FaultKind]
      return [kind, wanted !== undefined && may(...wanted) ? rate : 0]
    }),
  ) as unknown as FaultPlan['rates']
  const soon = (ms: number): number => Math.min(ms, troubleMeanMsMax)
  const links = { ...drawn.links, loss: Math.min(drawn.links.loss, lossMax) }
  return {
    ...drawn,
    rates,
    downMeanMs: soon(drawn.downMeanMs),
    pauseMeanMs: soon(drawn.pauseMeanMs),
    partitionMeanMs: soon(drawn.partitionMeanMs),
    links: may('network') ? links : calmLinks,
    diskSyncMeanMs: may('disk') ? Math.min(drawn.diskSyncMeanMs, syncMeanMsMax) : 0.5,
    driftMax: may('clock') ? drawn.driftMax : 0,
    failpointKill: may('kill') ? drawn.failpointKill : 0,
    steps: may('kill', 'powerLoss') ? drawn.steps : 0,
    churn: may('kill', 'powerLoss', 'pause', 'partition') ? Math.min(drawn.churn, churnMax) : 0,
  }
}

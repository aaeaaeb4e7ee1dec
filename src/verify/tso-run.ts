import { composeTs, type Ts } from '../common/ids.js'
import type { RpcChannel } from '../transport/api.js'
import { connectTo } from './cluster-access.js'
import { HistoryRecorder } from './history.js'
import { checkTimestamps } from './isolation/timestamps.js'
import type { ProcessCluster } from './process-cluster.js'
import { seededRandom } from './random.js'
import type { RegisterTotals } from './register-workload.js'
import { RecordedHistory } from './txn-run.js'
import { tsoFaultKinds, TsoNemesis, type TsoFault } from './tso-nemesis.js'
import { assess, type Conclusion } from './verdict.js'
import { patienceMs, sleep, waitFor } from './waiting.js'

export interface TsoRunOptions {
  /** A cluster of at least three members, with relays and `settableClocks`. */
  readonly cluster: ProcessCluster
  /** The number of faults. The kinds take turns. */
  readonly rounds: number
  readonly seed: number
  readonly historyPath: string | undefined
  readonly onProgress?: (text: string) => void
}

export interface TsoRun extends Conclusion {
  readonly operations: RegisterTotals
  readonly faults: readonly TsoFault[]
  /** Per kind of fault, the time until timestamps were served again. */
  readonly back: readonly {
    readonly kind: string
    readonly count: number
    readonly medianMs: number
    readonly maxMs: number
  }[]
}

const operationMsMax = 5_000
const callers = 4
/** The minimum number of timestamps between two faults. */
const okPerRound = 200

/** Checks timestamps from clients and directly from each member, while PD's leader is killed, paused or partitioned and clocks jump. */
export async function runTsoCheck({ cluster, rounds, seed, historyPath, onProgress }: TsoRunOptions): Promise<TsoRun> {
  const addresses = cluster.members.map(member => member.address)
  const connections = Array.from({ length: callers }, () => connectTo(addresses, operationMsMax))
  const recorder = new HistoryRecorder(historyPath)
  const history = new RecordedHistory(recorder)
  const nemesis = new TsoNemesis(cluster, connections[0]!.pd, seededRandom(seed))
  const state = { isOver: false }
  const call = async (request: () => Promise<Ts>): Promise<void> => {
    while (!state.isOver) {
      const end = history.invoke('tso', null)
      await request().then(
        ts => {
          end('ok', String(ts))
        },
        () => {
          end('fail')
        },
      )
      await sleep(10)
    }
  }
  const faults: TsoFault[] = []
  const broken: string[] = []
  const calling = [
    ...connections.map(({ pd }) => call(() => pd.tso(1))),
    ...addresses.map(at => call(() => requestFromMember(connections[0]!.channel(at)))),
  ]
  try {
    for (let round = 0; round <= rounds; round++) {
      const wanted = history.totals.ok + okPerRound
      await waitFor('timestamps', patienceMs, () => history.totals.ok >= wanted || undefined)
      if (round === rounds) break
      const fault = await nemesis.inflict(tsoFaultKinds[round % tsoFaultKinds.length]!, await nemesis.settled())
      faults.push(fault)
      onProgress?.(`${fault.kind} ${fault.leader}: recovered after ${fault.backMs} ms`)
      await nemesis.settled()
    }
  } catch (error) {
    broken.push((error as Error).message)
  }
  state.isOver = true
  await Promise.all(calling)
  recorder.close()
  for (const connection of connections) connection.close()
  const violations = [...[...checkTimestamps(recorder.lines), ...cluster.crashes].map(one => one.text), ...broken]
  const operations = history.totals
  const conclusion = assess({
    violations,
    undecided: [],
    operations,
    okMin: okPerRound,
    faultsWanted: tsoFaultKinds,
    faults,
  })
  return { ...conclusion, operations, faults, back: timesBack(faults) }
}

/**
 * Bypasses the client, which follows the leader and rejects timestamps that go back, and would so hide the bug. The short
 * timeout keeps fresh requests queued at a paused member.
 */
async function requestFromMember(channel: RpcChannel): Promise<Ts> {
  const response = await channel.call('Tso', { count: 1 }, { timeoutMs: 150 })
  if (!response.answered || !response.result.ok) throw new Error('no timestamp')
  return composeTs(response.result.value.physicalMs, response.result.value.logical)
}

const timesBack = (faults: readonly TsoFault[]): TsoRun['back'] =>
  tsoFaultKinds.map(kind => {
    const ms = faults
      .filter(fault => fault.kind === kind)
      .map(fault => fault.backMs)
      .sort((left, right) => left - right)
    return { kind, count: ms.length, medianMs: ms[ms.length >> 1] ?? 0, maxMs: ms.at(-1) ?? 0 }
  })

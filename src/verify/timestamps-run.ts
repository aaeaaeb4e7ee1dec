import { connectTo, waitServing } from './cluster-access.js'
import { HistoryRecorder } from './history.js'
import { checkTimestamps } from './isolation/timestamps.js'
import type { FaultReport } from './nemesis.js'
import { seededRandom } from './random.js'
import { faultsMeanwhile, type RunOptions } from './register-run.js'
import type { RegisterTotals } from './register-workload.js'
import { RecordedHistory } from './txn-run.js'
import { assess, type Conclusion } from './verdict.js'
import { patienceMs, sleep } from './waiting.js'

export interface TimestampsRun extends Conclusion {
  readonly operations: RegisterTotals
  readonly faults: readonly FaultReport[]
}

const operationMsMax = 2_000
/** Limits the rate to about ten thousand per second, which is enough for the check and fits in memory for ten minutes. */
const pauseMsMax = 4

/** Runs callers that request timestamps one at a time over a few connections, while PD members are killed. */
export async function runTimestampsCheck(options: RunOptions): Promise<TimestampsRun> {
  const connections = Array.from({ length: Math.min(options.clients, 4) }, () =>
    connectTo(options.pdAddresses, operationMsMax),
  )
  const [first] = connections as [(typeof connections)[number]]
  const recorder = new HistoryRecorder(options.historyPath)
  const history = new RecordedHistory(recorder)
  const random = seededRandom(options.seed)
  const state = { isOver: false }
  const call = async (at: number): Promise<void> => {
    const end = history.invoke('tso', null)
    await connections[at % connections.length]!.pd.tso(1).then(
      ts => {
        end('ok', String(ts))
      },
      () => {
        end('fail')
      },
    )
    await sleep(random() * pauseMsMax)
  }
  try {
    await waitServing(first, patienceMs)
    const callers = Array.from({ length: options.clients }, async (_, at) => {
      while (!state.isOver) await call(at)
    })
    const faults = await faultsMeanwhile(options, first, recorder, []).finally(() => {
      state.isOver = true
    })
    await Promise.all(callers)
    const crashes = options.cluster?.crashes.map(crash => crash.text) ?? []
    const findings = checkTimestamps(recorder.lines.filter(({ process: who }) => who !== 'nemesis'))
    const conclusion = assess({
      violations: [...findings.map(one => one.text), ...crashes],
      undecided: [],
      operations: history.totals,
      okMin: options.okPerSecondMin * options.seconds,
      faultsWanted: options.faults,
      faults,
    })
    return { ...conclusion, operations: history.totals, faults }
  } finally {
    recorder.close()
    for (const connection of connections) connection.close()
  }
}

import { HeatRecorder } from '../../src/pd/core/heat/heat-recorder.js'
import { minutesKeptMs } from '../../src/pd/core/heat/heat-history.js'
import { evenly, PdModel } from '../../src/sim/pd-model/model.js'
import { cpuMs } from '../../src/sim/pd-model/scale.js'
import { ModelBoard } from './model-board.js'
import type { Trial } from './trial.js'

const busyRegions = 10_000
const measuredSeconds = 120

/** What a page asks for each time, at the most. */
const questionsOf = (seconds: number) =>
  [
    ['overview', ''],
    ['regions', ''],
    ['series', `seconds=${seconds}`],
    ['heat', `measure=reads&seconds=${seconds}`],
  ] as const

/** The hour before the model began, as if its load had been there all along. @returns processor ms */
function recordAnHour({
  stores,
  storeHeartbeatMs: ms,
  time,
  pd: {
    leadership: { heat, tree },
  },
}: PdModel): number {
  const reports = stores.map(store => ({ store: store.storeId, rows: store.takeTraffic(time.now)?.rows ?? [] }))
  let nowMs = heat.nowMs - time.now - minutesKeptMs
  const recorder = new HeatRecorder(heat.history, {
    tree: () => tree,
    storeCount: () => stores.length,
    nowMs: () => nowMs,
  })
  const fromMs = cpuMs()
  for (let sequence = 1; sequence <= minutesKeptMs / ms; sequence++) {
    nowMs += ms
    for (const { store, rows } of reports) recorder.onHeartbeat(store, 0, { sequence, ms, rows })
  }
  return cpuMs() - fromMs
}

/** Processor time of PD's own code, up to the bytes of its answers, without sockets. */
export async function measureModel(
  trial: Trial,
  { regions, stores }: { readonly regions: number; readonly stores: number },
): Promise<void> {
  const model = new PdModel(1)
  model.fill(regions, evenly(Array.from({ length: stores }, () => model.addStore())))
  // Whole turns of `evenly`, so that all stores are equally busy.
  model.regions.forEach((region, at) => {
    if (Math.floor(at / stores) % Math.ceil(regions / busyRegions) === 0) region.reads = region.writes = 5
  })
  const board = new ModelBoard(model)
  await board.run(1)
  trial.note('recording heat, % of a core', (100 * recordAnHour(model)) / minutesKeptMs)
  trial.note('an hour of heat, MiB', model.pd.leadership.heat.history.bytes / 2 ** 20, 32)
  await board.run(measuredSeconds / 2)
  const everySeconds = Math.ceil((await board.ask('overview')).refreshMs / 1_000)
  const spent = { pagesMs: 0, restMs: 0, bytes: 0 }
  model.meter = (_work, run) => {
    const fromMs = cpuMs()
    const result = run()
    spent.restMs += cpuMs() - fromMs
    return result
  }
  let seconds = 0
  for (; seconds < measuredSeconds; seconds += everySeconds) {
    await board.run(everySeconds)
    const fromMs = cpuMs()
    for (const period of [300, 900, 3_600]) {
      const answers = await Promise.all(questionsOf(period).map(([path, query]) => board.bytes(path, query)))
      spent.bytes = Math.max(
        spent.bytes,
        answers.reduce((sum, { length }) => sum + length, 0),
      )
    }
    spent.pagesMs += cpuMs() - fromMs
  }
  trial.note('data of one page, KiB', spent.bytes / 1_024)
  trial.note('three pages, % of a core', spent.pagesMs / seconds / 10, 2)
  trial.note('the rest of PD, including heat recording, % of a core', spent.restMs / seconds / 10)
}

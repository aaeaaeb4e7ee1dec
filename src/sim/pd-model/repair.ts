/** `karst sim pd --repair`: the time to rebuild the replicas of one lost store, with the default settings of PD and the stores. */
import { caseMsMax } from './cases.js'
import { addNode } from './model-nodes.js'
import { ModelSnapshots } from './model-snapshots.js'
import { PdModel } from './model.js'

export interface RepairSize {
  readonly seed: number
  readonly storesPerNode: number
  /** The data of each store. */
  readonly storeBytes: number
  /** A node's `server.snap-io-max-bytes-per-sec`. Absent: the default. */
  readonly nodeBytesPerSecond?: number
}

export interface RepairResult {
  readonly regions: number
  readonly lostBytes: number
  /** Simulated time from `karst ctl store offline` until the store has no replica. */
  readonly seconds: number
  readonly bytesPerSecond: number
  /** The stores that sent snapshots, and the most that the stores of one node sent together. */
  readonly sources: number
  readonly nodeBytesPerSecondMax: number
  /** Includes the moves of balancing. */
  readonly replicaMoves: number
  /** The time that PD predicted when half of the replicas were left, and the time that they then took. */
  readonly halfway: { readonly predictedSeconds: number; readonly seconds: number }
}

/** The mean size of a region with the default split size (docs/evaluate/scale.md). */
const regionBytes = 200 << 20

/** Three nodes whose regions are all within copysets. One store dies, and the operator takes it offline. @throws OracleFailure */
export function measureRepair({ seed, storesPerNode, storeBytes, nodeBytesPerSecond }: RepairSize): RepairResult {
  const model = new PdModel(seed, { copysets: 'on' })
  const nodes = ['a', 'b', 'c'].map(name => addNode(model, name, storesPerNode))
  const regions = storesPerNode * Math.ceil(storeBytes / regionBytes)
  model.fill(
    regions,
    at => [0, 1, 2].map(node => nodes[(node + Math.floor(at / storesPerNode)) % 3]![at % storesPerNode]!),
    regionBytes,
  )
  const { sentBytes } = new ModelSnapshots(model, nodeBytesPerSecond)
  model.run(11_000)
  const lost = nodes[0]![0]!
  const lostBytes = lost.bytes
  const msMax = 7 * caseMsMax
  model.kill(lost)
  model.run(model.pd.config.storeDisconnectMs)
  model.remove(lost)
  const firstMs = model.until('half of the repair', () => 2 * lost.bytes <= lostBytes, msMax)
  const predicted = model.pd.leadership.coordinator.progress.progressOf(lost.storeId, 'removing', model.time.now)
  const secondMs = model.until('the repair ends', () => lost.regions === 0, msMax)
  const seconds = (firstMs + secondMs) / 1_000
  const sentBy = nodes.map(stores => stores.reduce((sum, store) => sum + (sentBytes.get(store) ?? 0), 0))
  return {
    regions,
    lostBytes,
    seconds,
    bytesPerSecond: Math.round(lostBytes / seconds),
    sources: sentBytes.size,
    nodeBytesPerSecondMax: Math.round(Math.max(...sentBy) / seconds),
    replicaMoves: model.groups.moves.filter(move => move.of === 'replica').length,
    halfway: { predictedSeconds: predicted?.secondsLeft ?? -1, seconds: secondMs / 1_000 },
  }
}

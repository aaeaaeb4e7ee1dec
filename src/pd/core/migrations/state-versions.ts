/**
 * The versions of PD's encoded state. Each appended a section to the one before, and releases up to 0.8.0 write the lowest version that
 * holds their state. So any state becomes one of the current version when the sections that it lacks are appended empty.
 */
import { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { concatBytes } from '../../../common/encoding/bytes.js'
import { Registry } from '../../../meta/registry.js'
import { EtcdState } from '../etcd/etcd-state.js'
import { EventHistory, writeEventBatch } from '../event-history.js'
import { GcState } from '../gc-state.js'
import { EpochHistory } from '../regions/epoch-history.js'
import { PlacementState } from '../rules/placement-state.js'
import { SchedulingState } from '../schedule/scheduling-state.js'
import { Tuning } from '../schedule/tuning.js'
import { NodeState } from '../stores/node-state.js'
import { StoreLabels } from '../stores/store-labels.js'

/** Writes the empty form of what versions 2 to 16 added, in that order. */
const emptySections: Readonly<Record<string, (writer: ByteWriter) => unknown>> = {
  incarnations: writer => writer.uint(0).uint(0).uint(0),
  features: writer => writer.u64(0n),
  rebuilt: writer => writer.uint(0).uint(0),
  gc: writer => new GcState().write(writer),
  placement: writer => {
    PlacementState.empty.write(writer)
    new StoreLabels().write(writer)
  },
  scheduling: writer => new SchedulingState().write(writer),
  tuning: writer => new Tuning().write(writer),
  epochs: writer => new EpochHistory().write(writer),
  etcd: writer => new EtcdState().write(writer),
  priorities: writer => writer.uint(0),
  threeNodes: writer => writer.u8(0),
  nodeState: writer => new NodeState(new Map(), new SchedulingState()).write(writer),
  historySince: writer => writer.uint(0),
  events: writer => writeEventBatch(writer, new EventHistory()),
  registry: writer => writer.bytes(new Registry().encode()),
}

export const stateVersion = 1 + Object.keys(emptySections).length

/**
 * @returns the sections of an encoded state, without its version, as the current version has them
 * @throws StorageError('corruption')
 */
export function currentSections(state: Uint8Array): Uint8Array {
  const version = new ByteReader(state, 'PD state', 'varint').version(stateVersion)
  const lacking = new ByteWriter('varint')
  for (const write of Object.values(emptySections).slice(version - 1)) write(lacking)
  return concatBytes(state.subarray(1), lacking.finish())
}

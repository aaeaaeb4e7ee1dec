import type { StoreApi } from '../api.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { SnapshotArrivals, type ArrivalPorts } from './snapshot-arrivals.js'
import { SnapshotInstaller, type InstallEvents } from './snapshot-installer.js'
import { SnapshotReceiver } from './snapshot-receiver.js'
import { SnapshotSender } from './snapshot-sender.js'

export interface SnapshotPorts extends Omit<ArrivalPorts, 'receiver' | 'installer'> {
  readonly shared: StoreShared
  readonly isDropping: InstallEvents['isDropping']
  readonly afterIngests: InstallEvents['afterIngests']
  readonly onInstalled: (peer: Peer) => void
}

export interface Snapshots {
  readonly sender: SnapshotSender
  readonly receiver: SnapshotReceiver
  readonly installer: SnapshotInstaller
  /** The handlers of the snapshot RPCs. */
  readonly handlers: StoreApi['snapshots']
}

/** Connects the components that send, receive, admit and install Raft snapshots. */
export function createSnapshots(ports: SnapshotPorts): Snapshots {
  const { shared, turn, lifecycle, disk, isDropping, afterIngests, onInstalled } = ports
  const sender = new SnapshotSender(shared, peer => turn.markDirty(peer))
  const receiver = new SnapshotReceiver(
    shared,
    (bytes, first) => arrivals.refusal(bytes, first),
    whole => arrivals.arrived(whole),
    () => disk.claim(),
  )
  const installer = new SnapshotInstaller(shared, receiver, {
    finish: (peer, responses) => {
      lifecycle.onInstallEnded(peer)
      turn.finish(peer, responses)
    },
    isDropping,
    afterIngests,
    onInstalled,
  })
  const arrivals: SnapshotArrivals = new SnapshotArrivals({ ...ports, receiver, installer })
  const handlers: Snapshots['handlers'] = {
    begin: (id, envelope, bytes, done) => shared.guarded(() => receiver.begin(id, envelope, bytes, done)),
    chunk: (id, sequence, rows, crc, done) => shared.guarded(() => receiver.chunk(id, sequence, rows, crc, done)),
    end: (id, chunks, crc, done) => shared.guarded(() => receiver.end(id, chunks, crc, done)),
    delegate: (request, respond) => shared.guarded(() => sender.delegate.poll(request, respond)),
  }
  return { sender, receiver, installer, handlers }
}

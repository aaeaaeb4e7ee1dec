import { StorageError } from '../../common/errors.js'
import { logIndex, type StoreId } from '../../common/ids.js'
import { epochIsStale } from '../../common/cluster/region.js'
import { MessageType, type Entry } from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { readEntryHeader } from '../replica/apply/entry.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { FetchAhead } from './fetch-ahead.js'
import type { IngestApplyPorts } from './ingest-apply.js'
import { decodeIngest, isIngest } from '../replica/apply/ingest-entry.js'
import { ingestLimits } from './limits.js'

interface Ports extends Pick<IngestApplyPorts, 'files' | 'fetches' | 'snapshots'> {
  readonly shared: Pick<StoreShared, 'deps' | 'env' | 'later' | 'log' | 'peers'>
}

/**
 * Makes a follower accept an ingest entry only when it has the files. A log that it cannot apply could otherwise become the longest, or
 * be needed for every commit: no Raft snapshot could replace it then, and its unapplied membership changes would prevent any election.
 */
export class AppendGate {
  readonly #ports: Ports
  readonly #ahead: FetchAhead
  /** The followers that are fetching files, or pausing after a failure. */
  readonly #fetching = new WeakSet<Peer>()
  /** The entry for which each follower has logged a missing file. */
  readonly #logged = new WeakMap<Peer, number>()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#ahead = new FetchAhead(ports.fetches, ports.shared.env.knobs)
  }

  /**
   * Cuts an incoming append before the first ingest entry whose files are missing. The leader resends the rest, as after a loss.
   * @returns the part that may be stepped, or undefined
   */
  // Hot path: measure changes with bench put.
  admitted(envelope: RaftEnvelope): RaftEnvelope | undefined {
    const { message } = envelope
    const { entries } = message
    for (let at = 0; at < entries.length; at++) {
      if (!isIngest(entries[at]!)) continue
      if (this.#accepts(envelope, entries[at]!)) {
        this.#fetchAhead(envelope, entries[at]!)
        continue
      }
      for (const later of entries.slice(at + 1)) if (isIngest(later)) this.#fetchAhead(envelope, later)
      return at === 0 ? undefined : { ...envelope, message: { ...message, entries: entries.slice(0, at) } }
    }
    return envelope
  }

  #accepts({ regionId, from, message }: RaftEnvelope, entry: Entry): boolean {
    const {
      shared: { peers, log },
      files,
    } = this.#ports
    const peer = peers.get(regionId)
    // Let through the messages that Raft will reject, and those whose entries it already has.
    if (peer?.state === undefined || peer.peerId !== message.to || message.type !== MessageType.Append) return true
    const {
      node,
      state: { region },
    } = peer
    if (message.term < node.term || message.index > node.lastIndex || entry.index <= node.committed) return true
    if (log.term(regionId, entry.index) === entry.term) return true
    const ingest = decoded(entry)
    // The entry will have no effect, and its files may be gone everywhere.
    if (ingest === undefined || epochIsStale(ingest.epoch, region.epoch)) return true
    const target = { regionId, version: ingest.epoch.version }
    const held = files.present(ingest.names)
    for (const one of held) files.promise(one, target, entry.index - 1)
    if (held.length === ingest.names.length) return true
    if (!this.#fetching.has(peer)) this.#fetch(peer, from.storeId, entry.index, ingest)
    return false
  }

  /** While a follower fetches for one entry, the leader's later appends show which files it will need next. */
  #fetchAhead({ regionId, from, message: { to, term } }: RaftEnvelope, entry: Entry): void {
    const peer = this.#ports.shared.peers.get(regionId)
    if (peer?.state === undefined || peer.peerId !== to || !this.#fetching.has(peer)) return
    const { index } = entry
    if (term < peer.node.term || index <= peer.node.lastIndex || !this.#ahead.wants(peer, term, index)) return
    const ingest = decoded(entry)
    if (ingest === undefined || epochIsStale(ingest.epoch, peer.state.region.epoch)) return
    const target = { regionId, version: ingest.epoch.version }
    const fetch = { names: ingest.names, target, sources: [from.storeId], isCommitted: false }
    this.#ahead.add({ peer, term, index, fetch })
  }

  #fetch(peer: Peer, leader: StoreId, index: number, { names, epoch: { version } }: Ingest): void {
    const { shared, fetches, snapshots } = this.#ports
    const { regionId } = peer
    const others = peer
      .region!.peers.map(({ storeId }) => storeId)
      .filter(id => id !== shared.deps.storeId && id !== leader)
    this.#fetching.add(peer)
    fetches.run({ names, target: { regionId, version }, sources: [leader, ...others], isCommitted: true }, hasAll => {
      if (hasAll || peer.isRemoved || peer.node.committed >= index) return void this.#fetching.delete(peer)
      const advice = 'it keeps asking the other replicas, and requests a Raft snapshot'
      if (this.#logged.get(peer) !== index)
        shared.env.log('warn', 'ingest.file-missing', { region: regionId, index, advice })
      this.#logged.set(peer, index)
      snapshots.request(peer, logIndex(index - 1))
      shared.later(ingestLimits.retryMs, () => {
        this.#fetching.delete(peer)
      })
    })
  }
}

type Ingest = ReturnType<typeof decodeIngest> & Pick<ReturnType<typeof readEntryHeader>, 'epoch'>

/** Decodes an ingest entry; undefined if it is malformed, which the peer will report. */
function decoded({ data }: Entry): Ingest | undefined {
  try {
    return { ...decodeIngest(data), epoch: readEntryHeader(data).epoch }
  } catch (error) {
    if (error instanceof StorageError) return undefined
    throw error
  }
}

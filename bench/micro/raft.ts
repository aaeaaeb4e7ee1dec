/** The Raft library alone: a group of three with logs in memory, whose messages are delivered at once. */
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { logIndex, peerId, term } from '../../src/common/ids.js'
import { emptyConfState, MemoryStorage } from '../../src/raft/memory-storage.js'
import { RawNode } from '../../src/raft/raw-node.js'
import { SimRandom } from '../../src/sim/random.js'
import { BenchError } from '../harness/figures.js'
import type { MicroCase, MicroSuite } from './suite.js'

const voters = [1, 2, 3].map(peerId)
const data = new Uint8Array(256)
const readContext = new Uint8Array(8)
const logEntriesMax = 1_024

function startMember(id: (typeof voters)[number]): { readonly node: RawNode; readonly storage: MemoryStorage } {
  const storage = new MemoryStorage()
  const meta = { index: logIndex(0), term: term(0), confState: { ...emptyConfState, voters } }
  storage.applySnapshot({ meta, data: emptyBytes })
  const node = new RawNode({
    id,
    storage,
    applied: logIndex(0),
    random: new SimRandom(id, 'micro'),
    electionTicks: 10,
    heartbeatTicks: 1,
    preVote: true,
    checkQuorum: true,
    readOnly: 'safe',
    maxSizePerMessage: 1 << 20,
    maxCommittedSizePerReady: 0,
    maxUncommittedEntriesSize: 0,
    maxInflightMessages: 256,
    maxInflightBytes: 0,
    asyncStorageWrites: false,
    disableConfChangeValidation: false,
    stepDownOnRemoval: true,
  })
  return { node, storage }
}

export const raft: MicroSuite = () => {
  const members = voters.map(startMember)
  const leader = members[0]!.node

  /** Handles each `Ready` until none is left. @returns how many entries were applied, and reads confirmed, on all members */
  const settle = (): number => {
    let done = 0
    for (let member; (member = members.find(({ node }) => node.hasReady())); member.node.advance()) {
      const { entries, messages, committedEntries, readStates } = member.node.ready()
      member.storage.append(entries)
      for (const message of messages) members[message.to - 1]!.node.step(message)
      done += committedEntries.length + readStates.length
    }
    for (const { node, storage } of members)
      if (node.applied - storage.firstIndex() > logEntriesMax) storage.compact(node.applied)
    return done
  }

  const commit = (count: number): MicroCase => ({
    name: `commit, batches of ${count}, per entry`,
    operations: count,
    run: () => {
      for (let at = 0; at < count; at++) leader.propose(data)
      if (settle() !== count * members.length) throw new BenchError('the members did not apply every entry')
    },
  })
  const confirmRead = (): void => {
    leader.readIndex(readContext)
    if (settle() !== 1) throw new BenchError('the leader did not confirm a read')
  }

  leader.campaign()
  settle()
  return [commit(1), commit(16), commit(256), { name: 'ReadIndex round', operations: 1, run: confirmRead }]
}

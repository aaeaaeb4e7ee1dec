import { emptyBytes } from '../../common/encoding/bytes.js'
import { MessageType, type Message } from '../../raft/types.js'
import type { RaftPeer } from './peer.js'
import type { Scene } from './scene.js'

const entries = 25
const responsesMax = 5
const checkMs = 2
const patienceMs = 8_000

/**
 * A scenario in which a leader loses its group and regains it. First it is partitioned with one companion, which accepts entries that no
 * other peer gets. Another peer leads. Then it leads again without the companion, and receives that peer's old responses.
 */
export class Comeback {
  #isStopped = false
  /** The leader that was partitioned, its term, and its companion. */
  #story: { readonly hero: RaftPeer; readonly term: number; readonly companion: number } | undefined
  #responses: Message[] = []

  constructor(
    readonly world: Scene,
    readonly meanMs: number,
  ) {}

  start(): void {
    if (this.meanMs === 0) return
    this.world.scheduler.after(this.world.random.exponential(this.meanMs), () => {
      if (this.#isStopped) return
      this.#exile()
      this.start()
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  onSent(message: Message): void {
    const { type, from, to, term, reject, index } = message
    const { hero, companion, term: of } = this.#story ?? {}
    if (
      type !== MessageType.AppendResponse ||
      from !== companion ||
      to !== hero?.peerId ||
      term !== of ||
      reject ||
      index === 0
    )
      return
    this.#responses.push(message)
    if (this.#responses.length > responsesMax) this.#responses.shift()
  }

  #exile(): void {
    const hero = this.world.leader()
    const voters = hero?.machine.conf.voters ?? []
    // With fewer than five voters, the two would be at least half of the group.
    if (
      hero === undefined ||
      this.#story !== undefined ||
      voters.length < 5 ||
      hero.machine.conf.votersOutgoing.length > 0
    )
      return
    const companion = this.world.random.pick(voters.filter(id => id !== hero.peerId))!
    this.#story = { hero, term: hero.node.term, companion }
    this.#responses = []
    this.#separate([hero.peerId, companion])
    this.world.onPeer(hero, () => {
      for (let i = 0; i < entries; i++) hero.append(emptyBytes)
    })
    const { term } = hero.node
    const isLost = (): boolean => this.world.leader() !== hero && (this.world.leader()?.node.term ?? 0) > term
    this.#when(isLost, () => {
      this.#return(hero)
    })
  }

  #return(hero: RaftPeer): void {
    const { companion, term } = this.#story!
    this.world.links.healPartitions()
    this.#separate([companion])
    this.world.scheduler.after(200, () => {
      this.world.leader()?.transferLeader(hero.peerId)
    })
    this.#when(
      () => hero.node.role === 'leader' && hero.node.term > term,
      () => {
        for (const response of this.#responses) this.world.deliver(response)
        this.world.scheduler.after(500, () => {
          this.#end()
        })
      },
    )
  }

  #end(): void {
    this.#story = undefined
    if (!this.#isStopped) this.world.links.healPartitions()
  }

  #separate(few: readonly number[]): void {
    const { links, slots } = this.world
    for (const one of slots)
      for (const other of slots) {
        if (few.includes(one.peerId ?? 0) !== few.includes(other.peerId ?? 0)) links.cut(one.node.name, other.node.name)
      }
  }

  #when(isSo: () => boolean, then: () => void): void {
    const { scheduler } = this.world
    const deadline = scheduler.now + patienceMs
    const check = (): void => {
      if (this.#isStopped || scheduler.now > deadline || !this.world.peers().includes(this.#story!.hero)) this.#end()
      else if (isSo()) then()
      else scheduler.after(checkMs, check)
    }
    check()
  }
}

import type { PdClient } from '../../pd/api.js'
import type { PdNode } from '../../pd/pd-node.js'
import type { SimRandom } from '../random.js'
import type { PdHost } from './pd-host.js'
import type { Scene } from './scene.js'

/** Changes PD's membership at random: starts members on spare machines, removes members and transfers leadership. */
export class PdMembers {
  readonly #random: SimRandom
  #inFlight = 0

  constructor(
    readonly world: Scene,
    readonly pd: PdClient,
    readonly hosts: readonly PdHost[],
  ) {
    this.#random = world.random.fork('pd-members')
  }

  start(): void {
    const {
      plan: { pdMembersMs },
      scheduler,
    } = this.world
    if (pdMembersMs === 0) return
    scheduler.after(this.#random.exponential(pdMembersMs), () => {
      if (this.world.isHealed) return
      this.#act(this.#random.pick(this.hosts)!)
      this.start()
    })
  }

  #act(host: PdHost): void {
    const { memberId } = host
    if (host.isSpare) return host.join()
    if (memberId === 0) return
    if (this.#random.chance(0.4)) return this.#request(host, 'to lead', this.pd.transferPdLeader(memberId))
    // Whether the simulator stops the removed member. If not, the member must exit by itself.
    const isStopped = this.#random.chance(0.5)
    this.#request(
      host,
      'to leave',
      this.pd.removeMember(memberId).then(() => {
        if (isStopped && host.memberId === memberId) host.retire()
      }),
    )
  }

  #request({ node }: PdHost, what: string, response: Promise<void>): void {
    node.note('asked', what)
    this.#inFlight++
    void response
      .catch((error: unknown) => {
        node.note('refused', String(error))
      })
      .then(() => {
        this.#inFlight--
      })
  }

  /** Checks that every running member lists exactly the running members, as voters. @returns the first mismatch */
  mistake(leader: PdNode): string | undefined {
    if (this.#inFlight > 0) return 'PD has not answered about its members'
    const running = this.hosts.filter(host => !host.isSpare && !isStranded(host, leader))
    const wanted = running
      .map(host => `${host.memberId} voter`)
      .sort()
      .join()
    for (const pd of [leader, ...running.map(host => host.pd)]) {
      const listed = pd
        ?.members()
        .map(({ memberId, role }) => `${memberId} ${role}`)
        .sort()
        .join()
      if (listed !== wanted) return `member ${pd?.memberId ?? 0} of PD lists [${listed ?? ''}], not [${wanted}]`
    }
    return undefined
  }
}

/** True for a removed member that knows the address of no current member. It cannot learn of its removal, so an operator must stop it. */
function isStranded({ pd, memberId }: PdHost, leader: PdNode): boolean {
  if (pd === undefined || !leader.state.retiredMembers.has(memberId)) return false
  const current = leader.members().flatMap(member => member.peerUrls)
  const known = [...pd.members().map(member => member.memberId), ...pd.directory.listedIds]
  return known.every(id => !current.includes(pd.directory.urlOf(id) ?? ''))
}

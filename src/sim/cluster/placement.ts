import { compareBytes, toHex } from '../../common/encoding/bytes.js'
import type { StoreId } from '../../common/ids.js'
import type { PdClient } from '../../pd/api.js'
import { engineKeyOf, wireKeyOfText } from '../../rawkv/codec.js'
import type { PeerInfo } from '../../wire/messages.js'
import type { SimRandom } from '../random.js'
import type { RuleSet } from './plan.js'
import type { Scene } from './scene.js'

const zones = 3
export const zoneNames = ['z0', 'z1', 'z2']
/** Assigns zones round-robin, so that each zone has a store. */
export const zoneAt = (index: number, names: readonly string[] = zoneNames): string => names[index % names.length]!
const border = engineKeyOf(wireKeyOfText(0, 'k1'))
const againMs = 400

const inZone = (id: string, role: string, zone: number): object => ({
  id,
  role,
  count: 1,
  location_labels: ['zone'],
  label_constraints: [{ key: 'zone', op: 'in', values: [zoneNames[zone]] }],
})
const leadIn = (name: string, first: number): object[] => [
  inZone(`${name}-lead`, 'leader', first),
  ...[1, 2].map(next => inZone(`${name}-${next}`, 'follower', (first + next) % zones)),
]
const voters = (name: string): object => ({ id: `${name}-voters`, role: 'voter', count: 3, location_labels: ['zone'] })

/** The complete rule set, in PD's JSON format. */
function rulesOf(set: RuleSet, name: string): string {
  const all = set === 'leaders' || set === 'halves' ? leadIn(name, 0) : [voters(name)]
  const learner = { id: `${name}-learner`, role: 'learner', count: 1, location_labels: ['zone'] }
  const above = leadIn(name, 1).map(rule => ({ ...rule, start_key: toHex(border) }))
  return JSON.stringify([
    { group_id: 'pd', rules: set === 'learner' ? [...all, learner] : all },
    { group_id: 'above', group_index: 1, group_override: true, rules: set === 'halves' ? above : [] },
  ])
}

/** Changes the placement rules repeatedly, and checks that the cluster ends up satisfying the last set. */
export class Placement {
  readonly #scene: Scene
  readonly #pd: PdClient
  readonly #random: SimRandom
  readonly #zoneOf: (store: StoreId) => string | undefined
  #set: RuleSet | undefined
  #count = 0
  #isStopped = false

  constructor(scene: Scene, pd: PdClient, zoneOf: (store: StoreId) => string | undefined) {
    this.#scene = scene
    this.#pd = pd
    this.#random = scene.random.fork('placement')
    this.#zoneOf = zoneOf
  }

  get #name(): string {
    return `v${this.#count}`
  }

  start(): void {
    const { placement } = this.#scene.plan
    if (placement === undefined || this.#isStopped) return
    this.#set = this.#random.pick(placement.sets)!
    this.#count++
    this.#request(this.#set, this.#name)
    this.#scene.scheduler.after(this.#random.exponential(placement.everyMs), () => {
      this.start()
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Retries until PD accepts the rules or a newer set replaces them. */
  #request(set: RuleSet, name: string): void {
    const { scheduler, trace } = this.#scene
    trace.event({ time: scheduler.now, node: 'operator', region: 0, kind: 'rules', detail: `${set} ${name}` })
    this.#pd.setPlacement(rulesOf(set, name)).catch((error: unknown) => {
      trace.event({ time: scheduler.now, node: 'operator', region: 0, kind: 'refused', detail: String(error) })
      scheduler.after(againMs, () => {
        if (this.#name === name) this.#request(set, name)
      })
    })
  }

  /**
   * Describes the first violation of the last rule set.
   * @param known  PD's current rules. An abandoned request may have been applied after the last one.
   */
  mistake(leaders: readonly PeerInfo[], known: string): string | undefined {
    const set = this.#set
    if (set === undefined) return undefined
    if (!known.includes(`"${this.#name}-`)) {
      this.#request(set, this.#name)
      return `PD has not taken the rules ${this.#name}`
    }
    for (const leader of leaders) {
      const wrong = this.#mistakeOf(leader, set)
      if (wrong !== undefined) return `region ${leader.region.regionId}, by the rules "${set}": ${wrong}`
    }
    return undefined
  }

  #mistakeOf({ region, peerId }: PeerInfo, set: RuleSet): string | undefined {
    const { startKey, endKey, peers } = region
    const isAbove = compareBytes(startKey, border) >= 0
    if (set === 'halves' && !isAbove && (endKey.length === 0 || compareBytes(endKey, border) > 0))
      return 'it holds keys on both sides'
    const voting = peers.filter(peer => peer.role === 'voter')
    const there = voting
      .map(peer => this.#zoneOf(peer.storeId))
      .sort()
      .join(' ')
    if (there !== zoneNames.join(' ')) return `its voters are in ${there}`
    const learners = set === 'learner' ? 1 : 0
    if (peers.length - voting.length !== learners) return `it has ${peers.length - voting.length} learners`
    const leads = this.#zoneOf(peers.find(peer => peer.peerId === peerId)!.storeId)
    const wanted = set === 'halves' && isAbove ? 'z1' : 'z0'
    return set === 'spread' || set === 'learner' || leads === wanted ? undefined : `${leads} leads, not ${wanted}`
  }
}

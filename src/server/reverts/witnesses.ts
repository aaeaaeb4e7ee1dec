import { addressOf } from '../../client/pd-leader.js'
import type { Env } from '../../common/env.js'
import { Pacer } from '../../common/flow/pacer.js'
import { storeId, type StoreId } from '../../common/ids.js'
import { nodeLabel } from '../../meta/nodes.js'
import { anyMember, expecting, storeRef, type NodeRef, type RpcChannel } from '../../transport/api.js'
import type { Member, Responses, StoreMeta } from '../../wire/messages.js'
import { noReport, type SyncReport } from './sync-witness.js'

type WitnessStore = Responses['ReportSynced']['stores'][number]

interface Whereabouts {
  readonly name: string
  readonly address: string
  readonly node: NodeRef
}

const memberAt = (address: string): Whereabouts => ({ name: `the PD member at ${address}`, address, node: anyMember })
const storeAt = ({ storeId: id, address }: WitnessStore): Whereabouts => ({
  name: `store ${id} at ${address}`,
  address,
  node: storeRef(storeId(id)),
})

export interface WitnessPorts {
  readonly env: Env
  readonly openChannel: (address: string) => RpcChannel
  /** The report to send now. */
  readonly report: () => SyncReport
  /** Called with the last report that a witness had from this node. */
  readonly onResponse: (seen: SyncReport, witness: string) => void
}

/** How long a round waits for witnesses that have neither responded nor failed. */
export interface RoundWait {
  /** After a majority has responded. */
  readonly graceMs: number
  /** For a PD member: after enough members have responded to form a quorum with it, so that silent stores cannot hold up PD. */
  readonly quorumGraceMs?: number
  readonly limitMs: number
}

/** A busy node reports this often. After a pause, its first few syncs are reported at once. */
export const reportMs = 100
const reportBurst = 4
/** In a cluster of more stores the interval for PD's members grows, so that their load is bounded. */
const pdStoresMax = 16
/** The stores that a node reports to. */
export const peerWitnessesMax = 3
const responseMsMax = 5_000
/** After this many requests without a response, a new connection stops waiting for its PD member. */
const memberFailuresMax = 3
/** A connection that outlasted a snapshot of the machine may swallow requests without failing. */
const silentMsMax = 400

/** One node that this node reports to. */
class Witness {
  intervalMs = reportMs
  /** Whether the last attempt to connect has failed. A broken connection shows nothing: all of a resumed snapshot's are broken. */
  isAway = false
  /** Whether the witness has taken the last report that was sent. */
  isInformed = false
  /** From a PD member's last response: the stores among its own witnesses, or that it is not a witness yet. */
  referral: readonly WitnessStore[] | 'starting' = []
  readonly name: string
  readonly #ports: WitnessPorts
  readonly #channel: RpcChannel
  readonly #pacer: Pacer
  /** How often a silent connection was closed. Requests that overlap close it only once. */
  #breaks = 0
  /** Whether this process has received what the witness knows. */
  #isConsulted = false
  #state: 'idle' | 'sending' | 'sendingOutdated' | 'closed' = 'idle'

  constructor(ports: WitnessPorts, { name, address, node }: Whereabouts) {
    this.name = name
    this.#ports = ports
    this.#channel = expecting(node, ports.openChannel(address))
    this.#pacer = new Pacer(ports.env, reportBurst, () => {
      this.#state = 'sending'
      this.#send(responseMsMax, hasResponded => {
        if (this.#state === 'closed') return
        const isOutdated = this.#state === 'sendingOutdated'
        this.#state = 'idle'
        if (isOutdated || (!hasResponded && !this.isAway)) this.notify()
      })
    })
  }

  get isConnected(): boolean {
    return this.#channel.isConnected
  }

  /** Reports soon. */
  notify(): void {
    if (this.#state === 'idle') this.#pacer.request(this.intervalMs)
    else if (this.#state === 'sending') this.#state = 'sendingOutdated'
  }

  /** Reports now, if need be on a new connection. */
  request(done: (hasResponded: boolean) => void): void {
    if (!this.#channel.isConnected) return this.#send(responseMsMax, done)
    const breaks = this.#breaks
    this.#send(silentMsMax, hasResponded => {
      if (hasResponded || this.#state === 'closed') return done(hasResponded)
      if (breaks === this.#breaks && this.#channel.isConnected) {
        this.#breaks++
        this.#channel.breakOff?.('no response to a report of the sync count')
      }
      this.#send(responseMsMax, done)
    })
  }

  /** A report replaces what the witness knows, which may be the only evidence. So the first request carries none. */
  #send(timeoutMs: number, done: (hasResponded: boolean) => void): void {
    const report = this.#ports.report()
    const isWithheld = !this.#isConsulted && report.incarnation !== 0
    this.#channel.send('ReportSynced', isWithheld ? noReport : report, { timeoutMs, limitMs: responseMsMax }, call => {
      this.isAway = !call.answered && !call.failure.sent && call.failure.kind !== 'ConnectionLost'
      this.isInformed = call.answered && call.result.ok
      if (call.answered && call.result.ok) this.referral = call.result.value.stores.slice(0, peerWitnessesMax)
      else
        this.referral = call.answered && !call.result.ok && call.result.error.kind === 'ServerIsBusy' ? 'starting' : []
      // A node of the previous release responds with an error, and remembers nothing.
      if (call.answered && call.result.ok && this.#state !== 'closed') {
        this.#isConsulted = true
        this.#ports.onResponse(call.result.value, this.name)
        if (isWithheld) this.notify()
      }
      done(call.answered)
    })
  }

  close(): void {
    this.#state = 'closed'
    this.#pacer.cancel()
    this.#channel.close()
  }
}

/**
 * The stores that follow this one by id, one of each node. Those of its own node are left out, because a snapshot of the machine
 * reverts them too.
 */
export function peerWitnessesOf(ownId: StoreId, stores: readonly StoreMeta[]): readonly StoreMeta[] {
  const nodeOf = (store: StoreMeta): string | StoreId => store.labels[nodeLabel] ?? store.storeId
  const taken = new Set(stores.filter(store => store.storeId === ownId).map(nodeOf))
  const up = stores.filter(store => store.state === 'up').sort((left, right) => left.storeId - right.storeId)
  return [...up.filter(store => store.storeId > ownId), ...up.filter(store => store.storeId < ownId)]
    .filter(store => !taken.has(nodeOf(store)) && taken.add(nodeOf(store)))
    .slice(0, peerWitnessesMax)
}

/** The nodes that remember the sync count of a store or PD member: PD's members, and a few stores. */
export class Witnesses {
  readonly #ports: WitnessPorts
  #members = new Map<string, Witness>()
  #peers = new Map<string, Witness>()
  #all: readonly Witness[] = []
  /** Those that are asked only once. */
  readonly #temporary = new Set<Witness>()
  #storeCount = 1
  #isClosed = false

  constructor(ports: WitnessPorts) {
    this.#ports = ports
  }

  get isMemberAway(): boolean {
    return [...this.#members.values()].some(member => member.isAway)
  }

  learnMembers(members: readonly Member[]): void {
    this.learnMemberAddresses(members.flatMap(member => member.clientUrls.map(addressOf)))
  }

  learnMemberAddresses(addresses: readonly string[]): void {
    this.#members = this.#replace(this.#members, addresses.map(memberAt))
    this.#update()
  }

  learnStores(ownId: StoreId, stores: readonly StoreMeta[]): void {
    this.#storeCount = Math.max(1, stores.length)
    this.reportTo(peerWitnessesOf(ownId, stores))
  }

  /** Sets the stores among the witnesses. */
  reportTo(stores: readonly WitnessStore[]): void {
    this.#peers = this.#replace(this.#peers, stores.map(storeAt))
    this.#update()
  }

  #replace(before: ReadonlyMap<string, Witness>, wanted: readonly Whereabouts[]): Map<string, Witness> {
    const after = new Map<string, Witness>()
    for (const one of this.#isClosed ? [] : wanted)
      if (!after.has(one.name)) after.set(one.name, before.get(one.name) ?? new Witness(this.#ports, one))
    for (const [name, witness] of before) if (!after.has(name)) witness.close()
    return after
  }

  #update(): void {
    for (const member of this.#members.values())
      member.intervalMs = reportMs * Math.ceil(this.#storeCount / pdStoresMax)
    this.#all = [...this.#members.values(), ...this.#peers.values()]
  }

  notify(): void {
    for (const witness of this.#all) witness.notify()
  }

  /** Reports to the witnesses that are new, or have missed the last report. */
  notifyUninformed(): void {
    for (const witness of this.#all) if (!witness.isInformed) witness.notify()
  }

  /**
   * Reports to all witnesses now. The round ends when each has responded or failed, or when a wait is over.
   * The majority is of those that were reachable at the last report, if any was. The others know less, and may still be away.
   */
  round({ graceMs, quorumGraceMs, limitMs }: RoundWait, done: () => void): void {
    const { env } = this.#ports
    const all = this.#all
    const present = all.filter(witness => !witness.isAway)
    const counted = present.length > 0 ? present : all
    const majority = Math.floor(counted.length / 2) + 1
    const members = new Set(this.#members.values())
    let membersMissing = Math.ceil(members.size / 2)
    let settled = 0
    let responded = 0
    let isOver = false
    const end = (): void => {
      if (isOver) return
      isOver = true
      timer.cancel()
      done()
    }
    const timer = env.setTimer(all.length === 0 ? 0 : limitMs, end)
    for (const witness of all)
      witness.request(hasResponded => {
        const completesMajority = hasResponded && counted.includes(witness) && ++responded === majority
        if (++settled === all.length || (completesMajority && graceMs === 0)) end()
        else if (completesMajority) env.setTimer(graceMs, end)
        const completesQuorum = hasResponded && members.has(witness) && --membersMissing === 0
        if (completesQuorum && quorumGraceMs !== undefined && !isOver) env.setTimer(quorumGraceMs, end)
      })
  }

  /**
   * Asks a PD member, and then those of its store witnesses that this node lacks, because a copy may be older than they are.
   * A member that is starting takes no part in Raft yet, so it is asked until it has started.
   * @param limitMs  for the stores
   */
  askThrough(address: string, limitMs: number, done: () => void, failures = 0): void {
    const { env } = this.#ports
    const again = (failed: number): void =>
      void env.setTimer(reportMs, () => this.askThrough(address, limitMs, done, failed))
    this.#ask(memberAt(address), ({ referral }, hasResponded) => {
      if (!hasResponded && failures + 1 < memberFailuresMax) return again(failures + 1)
      if (referral === 'starting') return again(failures)
      const pending = new Set(referral.map(storeAt).filter(({ name }) => !this.#peers.has(name)))
      if (pending.size === 0) return done()
      const end = (): void => {
        pending.clear()
        timer.cancel()
        done()
      }
      const timer = env.setTimer(limitMs, end)
      for (const store of pending)
        this.#ask(store, () => {
          if (pending.delete(store) && pending.size === 0) end()
        })
    })
  }

  /** Without a connection it opens a channel for this request, because the usual one may be waiting to redial. */
  #ask(node: Whereabouts, done: (witness: Witness, hasResponded: boolean) => void): void {
    if (this.#isClosed) return
    const known = this.#members.get(node.name)
    if (known?.isConnected === true) return known.request(hasResponded => done(known, hasResponded))
    const witness = new Witness(this.#ports, node)
    this.#temporary.add(witness)
    witness.request(hasResponded => {
      this.#temporary.delete(witness)
      witness.close()
      done(witness, hasResponded)
    })
  }

  close(): void {
    this.#isClosed = true
    for (const witness of this.#temporary) witness.close()
    this.learnMembers([])
    this.#peers = this.#replace(this.#peers, [])
    this.#update()
  }
}

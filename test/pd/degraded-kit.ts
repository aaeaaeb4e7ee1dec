import tap, { type Test } from 'tap'
import type { PdHost } from '../../src/sim/cluster/pd-host.js'
import { threeZones } from '../client/sim-cluster.js'
import { rounds } from '../long.js'
import { Zones } from './zones-kit.js'

export const nearMs = 2
/** Longer than a leader waits before it returns the leadership to a member with a higher priority. */
export const staysMs = rounds(15_000, 150_000)

/** Three zones that are close together, with default settings and a client in b. PD's member in a has the highest priority. */
export class DegradedPd {
  private constructor(readonly zones: Zones) {}

  /** Runs a test on a cluster of its own, which begins with a healthy leader in a. */
  static test(name: string, body: (t: Test, kit: DegradedPd) => Promise<void>): void {
    void tap.test(name, async t => {
      const zones = await Zones.start({ geo: threeZones({ rttMs: nearMs }, { rttMs: nearMs }) }, 'b')
      await zones.cluster.run(async () => {
        await zones.pd.setLeaderPriority(zones.memberId('a'), 5)
        await zones.until('the preferred member leads', () => zones.pdLeader() === 'a')
        await zones.pd.tso(1)
        await body(t, new DegradedPd(zones))
      })
    })
  }

  host(zone: string): PdHost {
    return this.zones.cluster.world.pdHosts[this.zones.memberIndex(zone)]!
  }
  get term(): number {
    return Math.max(...this.zones.cluster.world.pdHosts.map(({ pd }) => pd?.describe().term ?? 0))
  }

  /** Sets the round-trip time between each of `zones` and all others. */
  setDistance(zones: string, rttMs: number): void {
    for (const zone of zones)
      for (const other of 'abc') if (other !== zone) this.zones.cluster.geography.setPath(zone, other, { rttMs })
  }

  /** Requests a timestamp four times a second, and checks their order. @returns the longest wait */
  async timestamps(ms: number, pd = this.zones.pd): Promise<number> {
    const { cluster } = this.zones
    const waits: Promise<number>[] = []
    for (const untilMs = cluster.nowMs + ms; cluster.nowMs < untilMs; await cluster.pause(250)) {
      const sinceMs = cluster.nowMs
      const above = cluster.world.times.highest
      const wait = pd.tso(1).then(ts => {
        cluster.world.times.granted(ts, 1, above)
        return cluster.nowMs - sinceMs
      })
      // Promise.all reports a failure.
      wait.catch(() => {})
      waits.push(wait)
    }
    return Math.max(...(await Promise.all(waits)))
  }

  /** Checks that the client is served by another member within `limitMs`, and that this member then keeps leading. */
  async expectMove(t: Test, limitMs: number): Promise<void> {
    const { zones } = this
    await this.timestamps(limitMs)
    const [leader, { term }] = [zones.pdLeader(), this]
    t.match(leader, /^[bc]$/, 'another member leads')
    const waitMs = await this.timestamps(staysMs)
    t.ok(waitMs < 50, `a timestamp takes at most ${waitMs} ms`)
    t.same([zones.pdLeader(), this.term], [leader, term], 'and stays, despite its lower priority')
    const { pd, node } = this.host(leader)
    for (const zone of 'bc') {
      const silentMs = pd!.leadership!.liveness.silentMs(zones.storeId(zone), node.clock.monotonicMs())
      t.ok(silentMs < staysMs, `the store in ${zone} reports to it`)
    }
  }
}

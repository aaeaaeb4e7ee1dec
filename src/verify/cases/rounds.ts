import { fromUtf8 } from '../../common/encoding/bytes.js'
import { expect } from './api.js'
import type { CaseDriver } from './driver.js'
import { has, type CaseName } from './table.js'

const rounds = 3
const electionMs = 1_000

/** One client's keys, numbered from 0. A scan must return every acknowledged key exactly once and in order. */
export class Sequence {
  readonly #keys: string[] = []
  /** Keys whose write was retried. An attempt with an unknown outcome may still arrive after the delete. */
  readonly #repeated = new Set<string>()

  constructor(
    readonly driver: CaseDriver,
    readonly prefix: string,
  ) {}

  async append(): Promise<void> {
    const key = `${this.prefix}/${String(this.#keys.length).padStart(6, '0')}`
    if ((await this.driver.put(key, key.padEnd(this.driver.cluster.valueBytes))) > 1) this.#repeated.add(key)
    this.#keys.push(key)
  }

  async check(): Promise<void> {
    const found = await this.#scan()
    expect(
      found.join() === this.#keys.join(),
      `${this.#keys.length} keys were appended to ${this.prefix}; a scan shows [${found.join()}]`,
    )
  }

  async clear(): Promise<void> {
    await this.driver.insist(`delete ${this.prefix}`, () => this.driver.cluster.client.raw.batchDelete(this.#keys))
    const left = (await this.#scan()).filter(key => !this.#repeated.has(key))
    expect(left.length === 0, `deleted keys still exist: ${left.join()}`)
  }

  /** Appends until there is more than one region. */
  async fillToSplit(): Promise<void> {
    await this.driver.until('a split', async () => {
      if ((await this.driver.regions()).length > 1) return true
      for (let left = 5; left > 0; left--) await this.append()
      return false
    })
  }

  async #scan(): Promise<readonly string[]> {
    const range = { start: `${this.prefix}/`, end: `${this.prefix}0` }
    const rows = await this.driver.until(`scan ${this.prefix}`, () =>
      this.driver.cluster.client.raw.scan(range).toArray(),
    )
    return rows.map(row => {
      const key = fromUtf8(row.key)
      const value = fromUtf8(row.value).trimEnd()
      expect(key === value, `${key} has the value of ${value}`)
      return key
    })
  }
}

/** In each round, clients append and scan under the case's faults. Then the faults end, and the keys are checked and deleted. */
export async function playRounds(driver: CaseDriver, name: CaseName): Promise<void> {
  const { cluster } = driver
  for (let round = 0; round < rounds; round++) {
    const sequences = Array.from(
      { length: has(name, 'many') ? 5 : 1 },
      (_, at) => new Sequence(driver, `c${at}/${round}`),
    )
    const endMs = cluster.nowMs() + cluster.roundMs
    const repeat = async (act: () => Promise<void>): Promise<void> => {
      do await act()
      while (cluster.nowMs() < endMs)
    }
    cluster.setUnreliable(has(name, 'unreliable'))
    await Promise.all([
      ...sequences.map(sequence =>
        repeat(async () => {
          await sequence.append()
          if (cluster.random() < 0.5) await sequence.check()
          await cluster.sleep(2 * cluster.thinkMs * cluster.random())
        }),
      ),
      ...(has(name, 'partitions')
        ? [
            repeat(() => repartition(driver)).then(() => {
              cluster.partition([])
            }),
          ]
        : []),
      ...(has(name, 'members') ? [repeat(() => changeMember(driver))] : []),
      cluster.sleep(cluster.roundMs).then(() => {
        cluster.setUnreliable(false)
      }),
    ])
    if (has(name, 'splits')) await sequences[0]!.fillToSplit()
    if (has(name, 'crash')) await driver.restart(cluster.stores)
    await Promise.all(sequences.map(sequence => sequence.check().then(() => sequence.clear())))
  }
}

async function repartition({ cluster }: CaseDriver): Promise<void> {
  cluster.partition(cluster.stores.filter(() => cluster.random() < 0.5))
  await cluster.sleep(electionMs * (1 + cluster.random()))
}

async function changeMember(driver: CaseDriver): Promise<void> {
  const region = driver.pick(await driver.regions())
  const store = driver.pick(driver.cluster.stores)
  const { peerId } = await driver.peerOn(store, region)
  // Never remove the last voter. It may not be the only peer: a split during a change can leave the new region with a learner.
  const hasOtherVoter = region.peers.some(peer => peer.peerId !== peerId && peer.role === 'voter')
  if (peerId === 0 || hasOtherVoter) await driver.setMember(region.regionId, store, peerId === 0)
}

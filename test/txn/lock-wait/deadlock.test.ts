/** Transactions that wait for each other in a circle, on regions of several stores: one of them is told, whatever happens to the detector. */
import t from 'tap'
import { fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { storeId, type StoreId, type Ts } from '../../../src/common/ids.js'
import type { KeyError } from '../../../src/common/keys/key-error.js'
import { SimCluster } from '../../client/sim-cluster.js'
import { key, TestClient } from '../test-client.js'
import { useDrawnKnobs } from '../../knobs.js'

useDrawnKnobs(t)

type Deadlock = KeyError & { readonly kind: 'Deadlock' }

const cluster = await SimCluster.start()
const { test, pause } = cluster
const client = new TestClient(cluster)
const names = ['a', 'b', 'c', 'd', 'e']
const stores = cluster.stores.map(store => storeId(store.storeId))

await cluster.run(async () => {
  for (const name of names) await client.split(name)
  for (let at = 0; at < names.length; at++) await client.lead(names[at]!, stores[at % stores.length]!)
})

interface Ring {
  readonly txns: readonly Ts[]
  /** Each waits for the key of the next. */
  readonly wait: (at: number) => void
  readonly victims: { readonly at: number; readonly error: Deadlock; readonly atMs: number }[]
  readonly locked: number[]
}

async function ring(): Promise<Ring> {
  const txns: Ts[] = []
  for (const name of names) {
    const startTs = await client.now()
    txns.push(startTs)
    t.same((await client.lock(startTs, name, 0)).errors, [])
  }
  const found: Ring = {
    txns,
    victims: [],
    locked: [],
    wait: at => {
      void client.lock(txns[at]!, names[(at + 1) % names.length]!, 15_000).then(({ errors: [error] }) => {
        if (error === undefined) found.locked.push(at)
        // It waited as long as one may.
        else if (error.kind === 'Locked') found.wait(at)
        else found.victims.push({ at, error: error as Deadlock, atMs: cluster.nowMs })
      })
    },
  }
  return found
}

async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await pause(5)
}

/** The error names the whole circle: from whom the victim would wait for, back to itself. */
function isWhole({ txns, victims: [victim] }: Ring): void {
  const { error, at } = victim!
  t.equal(error.kind, 'Deadlock')
  const circle = names.map((_, step) => (at + step) % names.length)
  t.same(
    error.waitChain.map(({ txn }) => txn),
    circle.slice(1).map(one => txns[one]),
  )
  t.same(
    error.waitChain.map(wait => fromUtf8(wait.key.subarray(4))),
    circle.slice(1).map(one => names[(one + 1) % names.length]),
  )
}

/** The victim gives up, and each of the others has its lock when the one before it is through. */
async function unwind({ txns, victims: [victim], locked }: Ring): Promise<void> {
  await client.unlock(txns[victim!.at]!, names[victim!.at]!)
  for (let step = 1; step < names.length; step++) {
    const at = (victim!.at - step + names.length) % names.length
    await until(() => locked.includes(at))
    await client.unlock(txns[at]!, names[at]!, names[(at + 1) % names.length]!)
  }
}

test('a cycle of five over three stores has one victim, which gets the whole wait chain', async t => {
  for (const state of ['fresh', 'known']) {
    const found = await ring()
    const beganMs = cluster.nowMs
    names.forEach((_, at) => {
      found.wait(at)
    })
    await until(() => found.victims.length > 0)
    t.comment(`${state} detector: found after ${Math.round(found.victims[0]!.atMs - beganMs)} ms`)
    isWhole(found)
    await unwind(found)
    t.equal(found.victims.length, 1)
  }
})

test('also when the first region changes hands, and when the store of the detector dies in the middle', async t => {
  const leaderOfFirst = async (): Promise<StoreId> => (await client.routeOf(key(''))).leader!.storeId
  const moved = await ring()
  for (const at of [0, 1, 2]) moved.wait(at)
  await pause(50)
  await client.lead('', stores.find(one => one !== stores[0] && one !== stores[1])!)
  await client.lead('', stores[1]!)
  for (const at of [3, 4]) moved.wait(at)
  await until(() => moved.victims.length > 0)
  isWhole(moved)
  await unwind(moved)
  t.equal(moved.victims.length, 1)

  const found = await ring()
  for (const at of [0, 1, 2]) found.wait(at)
  await pause(50)
  const dies = await leaderOfFirst()
  const beganMs = cluster.nowMs
  cluster.killStore(stores.indexOf(dies))
  for (const at of [3, 4]) found.wait(at)
  await until(() => found.victims.length > 0)
  t.comment(`found ${Math.round(found.victims[0]!.atMs - beganMs)} ms after the kill`)
  isWhole(found)
  await unwind(found)
  t.equal(found.victims.length, 1)
})

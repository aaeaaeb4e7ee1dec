/** Locks live by PD's timestamps. Its wall clock may jump: they still end in time, and not before. */
import assert from 'node:assert/strict'
import { put } from '../txn/stores.js'
import { TestClient } from '../txn/test-client.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test } = cluster
const hourMs = 3_600_000
const ttlMs = 1_000

let skewMs = 0

const client = world.client()
const wire = new TestClient(cluster)

/** An async commit that lacks a key: no reader can pass it. @returns ms from its beginning until one has its answer */
async function orphanLifeMs(name: string, jumpMs: number): Promise<number> {
  for (;;) {
    const begunMs = cluster.nowMs
    const startTs = await wire.now()
    const first = put(`${name} ${startTs}`, 'never')
    const missing = put('missing', '')
    const { minCommitTs } = await wire.prewrite(startTs, [first], {
      lockTtl: BigInt(ttlMs),
      secondaries: [missing.key],
    })
    if (minCommitTs === 0n) continue
    cluster.jumpPdClocks(jumpMs - skewMs)
    skewMs = jumpMs
    assert.equal(await client.snapshot().get(`${name} ${startTs}`, { timeoutMs: 30_000 }), undefined)
    return cluster.nowMs - begunMs
  }
}

test('an orphan is gone within a second of its time to live', async t => {
  for (const [name, jumpMs] of [
    ['right', 0],
    ['an hour back', -hourMs],
    ['an hour ahead', hourMs],
  ] as const) {
    const lives = [await orphanLifeMs(name, jumpMs), await orphanLifeMs(name, jumpMs), await orphanLifeMs(name, jumpMs)]
    const [shortestMs = 0, medianMs = 0] = lives.sort((left, right) => left - right)
    t.ok(medianMs < ttlMs + 1_000, `PD's clock is ${name}: an orphan is gone after ${Math.round(medianMs)} ms`)
    // Timestamps follow a clock that is ahead at twice the speed of time at most.
    t.ok(shortestMs > ttlMs * 0.4, `and not before ${Math.round(shortestMs)} ms`)
  }
})

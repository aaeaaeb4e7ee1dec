import t from 'tap'
import { WallClocks } from '../../src/pd/core/wall-clocks.js'

const hourMs = 3_600_000
const trueMs = 1_800_000_000_000

/** @param offsets  how far the clock of each store is ahead, by its address @returns how far the result is */
function errorWith(ownMs: number, offsets: Record<string, number>, silent: string[] = []): number | undefined {
  const stores = [...Object.keys(offsets), ...silent].map(address => ({ address, state: 'up' as const }))
  const clocks = new WallClocks('http://a:2379', () => stores)
  for (const [address, ms] of Object.entries(offsets)) clocks.onHeartbeat(address, trueMs + ms, 0)
  const nowMs = clocks.nowMs({ wallMs: trueMs + 100 + ownMs, monotonicMs: 100 })
  return nowMs && nowMs - trueMs - 100
}

void t.test('one wrong host never moves the time forward, however many stores it has', t => {
  t.equal(errorWith(hourMs, { 'a:1': hourMs, 'a:2': hourMs, 'b:1': 0 }), 0)
  t.equal(errorWith(0, { 'b:1': hourMs, 'b:2': hourMs }), 0)
  for (const ms of [hourMs, -hourMs]) {
    t.equal(errorWith(ms, { 'b:1': 0, 'c:1': 0 }), 0)
    t.equal(errorWith(0, { 'b:1': ms, 'c:1': 0, 'd:1': 0 }), 0)
  }
  t.equal(errorWith(7, { 'b:1': -20, 'c:1': 0 }), 7, "PD's own clock counts while it agrees")
  t.end()
})

void t.test('there is no time until a second host has reported, if there is one', t => {
  t.equal(errorWith(hourMs, {}), undefined)
  t.equal(errorWith(hourMs, { 'a:1': hourMs }, ['b:1']), undefined)
  t.equal(errorWith(5, { 'a:1': 5 }), 5)
  t.end()
})

void t.test('a delayed heartbeat does not set the time back, and a silent host is forgotten', t => {
  const clocks = new WallClocks('a:2379', () => [])
  const errorAt = (ms: number): number => clocks.nowMs({ wallMs: trueMs + ms, monotonicMs: ms })! - trueMs - ms
  clocks.onHeartbeat('b:1', trueMs, 0)
  clocks.onHeartbeat('b:1', trueMs + 5_000, 9_000)
  t.equal(errorAt(9_000), 0)
  for (const ms of [10_000, 11_000, 12_000]) clocks.onHeartbeat('b:1', trueMs + ms - hourMs, ms)
  t.equal(errorAt(12_000), -hourMs)
  clocks.onHeartbeat('c:1', trueMs + 80_000, 80_000)
  clocks.onHeartbeat('a:1', trueMs + 80_000, 80_000)
  t.equal(errorAt(80_000), 0)
  t.end()
})

void t.test('the only other host still counts while it is down, until its stores are removed', t => {
  let stores = ['a:1', 'a:2', 'b:1'].map(address => ({ address, state: 'up' as const }))
  const clocks = new WallClocks('a:2379', () => stores)
  const errorAt = (ms: number, ownMs: number): number | undefined => {
    clocks.onHeartbeat('a:1', trueMs + ms + ownMs, ms)
    const nowMs = clocks.nowMs({ wallMs: trueMs + ms + ownMs, monotonicMs: ms })
    return nowMs && nowMs - trueMs - ms
  }
  clocks.onHeartbeat('b:1', trueMs, 0)
  t.equal(errorAt(hourMs, 5), 5)
  t.equal(errorAt(2 * hourMs, hourMs), 0, "a jump of PD's own clock is still noticed")
  stores = stores.slice(0, 2)
  t.equal(errorAt(3 * hourMs, hourMs), hourMs)
  t.end()
})

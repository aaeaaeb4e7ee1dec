/** Large values on links with a limited rate. The values are random, so compression does not help. */
import type { Serializable } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { farRttMs } from '../../src/verify/zones/three-zones.js'
import { median } from '../harness/figures.js'
import { msOf } from '../harness/processes.js'
import { forkProgram, nextMessage } from '../harness/programs.js'
import type { BulkPut } from './bulk-writer-main.js'
import type { Outcome } from './outcomes.js'
import { counted, expectValue, megabytesText, sample, secondsText, type Trial } from './trial.js'

const valueBytes = 6_000_000
/** One copy of the value, with framing and the cluster's background traffic. */
const onceBytesMax = 1.1 * valueBytes
/** The value alone takes 6 s at 8 Mbit/s. */
const arrivalMsMax = 7_500
const timeoutMs = 30_000

function narrowLinksToC({ cluster: { network } }: Trial): void {
  for (const zone of ['a', 'b']) network.shape(zone, 'c', { rttMs: farRttMs, mbitPerS: 8 })
}

export async function largeValue(trial: Trial): Promise<Outcome> {
  const [key, value] = ['value/large', randomBytes(valueBytes)]
  const [writer, reader] = [
    await trial.client('a', { timeoutMs }),
    await trial.client('c', { timeoutMs, readFrom: 'nearest' }),
  ]
  narrowLinksToC(trial)
  const before = trial.bytesInto('c')
  const tookMs = await msOf(async () => {
    await writer.transact(txn => {
      txn.put(key, value)
    })
    await trial.caughtUp(timeoutMs)
  })
  // The bytes include this read, so it passes only if the replica in c serves it.
  expectValue(key, await reader.snapshot().get(key), value)
  const bytes = trial.bytesInto('c') - before
  return {
    measured: `applied in c after ${secondsText(tookMs)}; ${megabytesText(bytes)} sent`,
    isMet: tookMs <= arrivalMsMax && bytes <= onceBytesMax,
  }
}

export async function largeClient(trial: Trial): Promise<Outcome> {
  const [key, value] = ['value/from-c', randomBytes(valueBytes)]
  const client = await trial.client('c', { timeoutMs })
  narrowLinksToC(trial)
  const outBefore = trial.bytesOutOf('c')
  const putMs = await msOf(() => client.raw.put(key, value))
  await trial.caughtUp(timeoutMs)
  const [sent, inBefore] = [trial.bytesOutOf('c') - outBefore, trial.bytesInto('c')]
  const getMs = await msOf(async () => {
    expectValue(key, await client.raw.get(key), value)
  })
  const received = trial.bytesInto('c') - inBefore
  return {
    measured: `put ${secondsText(putMs)}, ${megabytesText(sent)}; get ${secondsText(getMs)}, ${megabytesText(received)}`,
    isMet: Math.max(sent, received) <= onceBytesMax,
  }
}

/** Starts a client process in a. @returns a function that has it write the value; the process then exits */
async function bulkWriter({ cluster, bench }: Trial, key: string, value: Uint8Array): Promise<() => Promise<void>> {
  const child = forkProgram(bench, new URL('./bulk-writer-main.js', import.meta.url), [], { serialization: 'advanced' })
  const ask = (message: Serializable): Promise<unknown> => {
    child.send(message)
    return nextMessage(child, 'the client that writes the large value')
  }
  cluster.network.place(child.pid!, 'a')
  await ask({ pdAddresses: cluster.processes.pdAddresses, key, value, timeoutMs } satisfies BulkPut)
  return () => ask('write').then(() => child.disconnect())
}

export async function besideBulk(trial: Trial): Promise<Outcome> {
  const { network, pd } = trial.cluster
  const shape = { rttMs: 60, mbitPerS: 20 }
  const [key, value] = ['z/bulk', randomBytes(valueBytes)]
  const [writeBulk, client] = [await bulkWriter(trial, key, value), await trial.client('a')]
  for (const [one, other] of [
    ['a', 'b'],
    ['a', 'c'],
    ['b', 'c'],
  ] as const)
    network.shape(one, other, shape)
  // Stores take the lowest of their last pings as a path's round-trip time, and until then mistake the new delay for a queue.
  await trial.pause(10_000)
  let writes = 0
  const write = (): Promise<void> => client.raw.put('small', String(++writes))
  const usualMs = median(await sample(write))
  const regions = await pd.scanRegions(emptyBytes, emptyBytes, 0)
  const terms = async (): Promise<number> =>
    (await Promise.all([trial.pdLeader(), ...regions.map(({ region }) => trial.regionLeader(region.regionId))])).reduce(
      (sum, { term }) => sum + term,
      0,
    )
  const termsBefore = await terms()
  const latencies: number[] = []
  let isOver = false
  const [tookMs] = await Promise.all([
    msOf(() => writeBulk().then(() => trial.caughtUp(timeoutMs))).finally(() => {
      isOver = true
    }),
    (async (): Promise<void> => {
      while (!isOver) latencies.push(await msOf(write))
    })(),
  ])
  const [elections, slowestMs] = [(await terms()) - termsBefore, Math.max(...latencies)]
  expectValue(key, await client.raw.get(key), value)
  expectValue('small', await client.raw.get('small'), String(writes))
  return {
    measured:
      `replicated in ${secondsText(tookMs)}; ${counted(elections, 'election')}; other writes take ` +
      `${median(latencies).toFixed(0)} ms, at worst ${slowestMs.toFixed(0)}, and ${usualMs.toFixed(0)} before`,
    isMet: elections === 0 && slowestMs <= usualMs + shape.rttMs,
  }
}

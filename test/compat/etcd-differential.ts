/**
 * Sends the same seeded requests to a real etcd and to PD, and compares every response.
 * Usage: etcd-differential.js [SEEDS] [--record]. `--record` rewrites the transcript that the test suite compares PD with.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hasCommand } from '../../bench/harness/tools.js'
import { startCluster } from '../../src/server/cluster.js'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { EtcdClient } from '../gateway/etcd/etcd-client.js'
import { randomTranscript, recordedTranscript, recordingUrl } from '../gateway/etcd/transcript.js'

type Script = (client: EtcdClient) => Promise<string[]>
const steps = 1_000

async function onEtcd(script: Script): Promise<string[]> {
  const folder = mkdtempSync(join(tmpdir(), 'karst-etcd-'))
  const [url, peerUrl] = (await loopbackPorts([0, 0])).map(port => `http://127.0.0.1:${port}`) as [string, string]
  const child = spawn(
    'etcd',
    [
      '--data-dir',
      folder,
      '--listen-client-urls',
      url,
      '--advertise-client-urls',
      url,
      '--listen-peer-urls',
      peerUrl,
      '--initial-advertise-peer-urls',
      peerUrl,
      '--initial-cluster',
      `default=${peerUrl}`,
    ],
    { stdio: 'ignore' },
  )
  const closed = once(child, 'close')
  const client = new EtcdClient(url)
  try {
    await waitFor('etcd', patienceMs, () =>
      fetch(`${url}/health`).then(
        ({ ok }) => ok || undefined,
        () => undefined,
      ),
    )
    return await script(client)
  } finally {
    client.close()
    child.kill('SIGKILL')
    await closed
    rmSync(folder, { recursive: true })
  }
}

async function onKarst(script: Script): Promise<string[]> {
  const cluster = await startCluster({ stores: 1 })
  const client = new EtcdClient(cluster.pdAddresses[0]!)
  try {
    return await script(client)
  } finally {
    client.close()
    await cluster.close()
  }
}

function compare(karst: readonly string[], etcd: readonly string[], what: string): void {
  const at = etcd.findIndex((line, index) => line !== karst[index])
  assert.ok(at < 0, `${what}, line ${at + 1}:\netcd: ${etcd[at]}\nkarst: ${karst[at]?.split(' -> ').at(-1)}`)
  console.log(`${what}: ${etcd.length} responses are equal`)
}

assert.ok(hasCommand('etcd'), 'etcd is not in PATH: install it (Debian: etcd-server)')
const recorded = await onEtcd(client => recordedTranscript([client]))
if (process.argv.includes('--record')) writeFileSync(recordingUrl, `${recorded.join('\n')}\n`)
compare(readFileSync(recordingUrl, 'utf8').split('\n'), recorded, 'the recording')
for (let seed = 2; seed < 2 + (Number(process.argv[2]) || 5); seed++) {
  const script: Script = client => randomTranscript(client, seed, steps)
  const [karst, etcd] = await Promise.all([onKarst(script), onEtcd(script)])
  compare(karst, etcd, `seed ${seed}`)
}

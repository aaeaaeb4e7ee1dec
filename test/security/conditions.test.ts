/** Faults of keys and certificates reach `karst ctl status` from real stores and PD members, and the printed advice ends them. */
import { join } from 'node:path'
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { startCluster, type Cluster } from '../../src/index.js'
import { testCertificate } from '../../src/security/test-authority.js'
import { securityConditions } from '../../src/security/security-conditions.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { HealthProblem } from '../../src/wire/messages.js'
import { folder, karst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { newKeyFile } from './encryption/kit.js'

useSteadyClock()

const single = { 'replication.max-replicas': 1 }
const encrypting = (path: string): Record<string, string> => ({
  'security.encryption.data-encryption-method': 'aes256-ctr',
  'security.encryption.master-key.type': 'file',
  'security.encryption.master-key.path': path,
})

/** Waits until the cluster has exactly these problems. */
async function problems(cluster: Cluster, ...kinds: string[]): Promise<readonly HealthProblem[]> {
  const connection = cluster.connection()
  const sample = async (): Promise<readonly HealthProblem[] | undefined> => {
    const found = (await connection.pd.getHealth()).problems
    return found.map(({ kind }) => kind).join() === kinds.join() ? found : undefined
  }
  return await waitFor(`the problems ${kinds.join()}`, patienceMs, sample, 200).finally(() => {
    connection.close()
  })
}

const ctl = (cluster: Cluster, ...words: string[]): ReturnType<typeof karst> =>
  karst(['ctl', ...words, '--pd', cluster.pdAddresses.join()])
const follow = (cluster: Cluster, { advice = '' }: HealthProblem): ReturnType<typeof karst> =>
  ctl(cluster, .../`karst ctl ([^`]+)`/.exec(advice)![1]!.split(' '))

t.test('a cluster turns encryption on, and then its key file is overwritten', async t => {
  const home = folder(t)
  const keyPath = join(home, 'master.key')
  newKeyFile(keyPath)
  let cluster: Cluster | undefined
  t.teardown(() => cluster?.close())
  const restart = async (ofPd: object): Promise<Cluster> => {
    await cluster?.close()
    const storeConfig = encrypting(keyPath)
    const pdConfig = { ...single, ...ofPd }
    return (cluster = await startCluster({ stores: 1, dataDir: join(home, 'data'), storeConfig, pdConfig }))
  }
  cluster = await restart({})
  await cluster.client().raw.put('kept', 'yes')
  t.match(await problems(cluster, 'plaintext'), [{ text: /^PD member \S+ stores plaintext/ }])

  cluster = await restart(encrypting(keyPath))
  t.has(await follow(cluster, (await problems(cluster, 'plaintext-left'))[0]!), { code: 0 })
  await problems(cluster)

  newKeyFile(keyPath)
  const lost = await problems(cluster, 'master-key-lost', 'master-key-lost')
  t.match(lost, [{ text: /^store \d+ would lose its data.*in use, [0-9a-f]{16},/ }, { text: /^PD member/ }])
  const { nodes } = JSON.parse((await ctl(cluster, 'node', 'list', '--json')).out) as { nodes: { name: string }[] }
  t.match(await ctl(cluster, 'node', 'show', nodes[0]!.name), {
    out: /not safe to stop: store \d+ would lose its data/,
  })
  for (const problem of lost) t.has(await follow(cluster, problem), { code: 0 })
  await problems(cluster)

  cluster = await restart(encrypting(keyPath))
  t.equal(fromUtf8((await cluster.client().raw.get('kept'))!), 'yes')
})

t.test('a certificate that expires soon is a problem of each process that uses it', async t => {
  const tls = await testCertificate(folder(t), 'node', { days: 13 })
  const cluster = await startCluster({ stores: 1, tls, pdConfig: single })
  t.teardown(() => cluster.close())
  t.match(await problems(cluster, 'certificate-expiring', 'certificate-expiring'), [
    { text: /^store \d+ has a TLS certificate with less than 14 days left: its own expires at \d{4}-/ },
    { text: /^PD member/ },
  ])
})

t.test('the detectors name each cause once', async t => {
  const day = 86_400_000
  const ofTls = (node: number, ca: number, reloadFailure?: string) =>
    securityConditions(undefined, { expiryMs: { node: node * day, ca: ca * day }, reloadFailure }, 0)
  t.same([ofTls(15, 15), ofTls(15, -Infinity)], [[], []])
  t.match(ofTls(300, 13), [{ kind: 'certificate-expiring', detail: /^its CA's expires/ }])
  t.match(ofTls(-1, 300), [{ kind: 'certificate-expiring', detail: /^its own expired/ }])
  t.same(ofTls(300, 300, 'no key'), [{ kind: 'certificate-unusable', detail: 'no key' }])
  const kindsOf = (keyLoss?: string): string[] =>
    securityConditions({ isOn: true, keyLoss, rotationFailure: 'failed', plaintextBytes: 0 }, undefined, 0).map(
      ({ kind }) => kind,
    )
  t.same(kindsOf(), ['encrypted', 'rotation-failed'])
  t.same(kindsOf('gone'), ['encrypted', 'master-key-lost'])
})

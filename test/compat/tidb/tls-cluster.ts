/** Starts a testbed's cluster and TiDB under mutual TLS. */
import { join } from 'node:path'
import { clientTls, openConnection } from '../../../src/client/connect/connection.js'
import { noLog } from '../../../src/runtime/process/logging.js'
import type { CertificateFiles } from '../../../src/security/test-authority.js'
import { untilSettled } from '../../../src/server/settled.js'
import { TidbProcess, tidbProgram } from '../../../src/supervisor/tidb-process.js'
import { ProcessCluster } from '../../../src/verify/process-cluster.js'
import { patienceMs } from '../../../src/verify/waiting.js'
import type { Testbed } from './kit.js'

interface TlsClusterOptions {
  readonly stores: number
  /** The certificate of PD and every store. */
  readonly node: CertificateFiles
  /** The certificate of the testbed's own connection. */
  readonly client: CertificateFiles
  /** Settings of the section `security`, such as `admin-cn=tidb`. */
  readonly roles: readonly string[]
  /** Further flags of the stores. */
  readonly flags?: readonly string[]
  readonly pdFlags?: readonly string[]
}

export async function startTlsCluster(testbed: Testbed, options: TlsClusterOptions): Promise<ProcessCluster> {
  const { stores, node, client, roles, flags = [], pdFlags = [] } = options
  const files = ['--ca-path', node.caPath, '--cert-path', node.certPath, '--key-path', node.keyPath]
  const security = [...files, ...roles.flatMap(role => ['--set', `security.${role}`])]
  const cluster = (testbed.cluster = await ProcessCluster.start({
    folder: testbed.folder,
    stores,
    flags: [...security, ...flags, '--grpc-addr', '127.0.0.1:0'],
    pdFlags: [...security, ...pdFlags],
  }))
  const { pd } = (testbed.connection = openConnection({
    name: 'check',
    log: noLog,
    pdAddresses: cluster.pdAddresses,
    timeoutMs: patienceMs,
    tls: clientTls(client),
  }))
  await untilSettled(pd, stores, patienceMs)
  return cluster
}

export async function startTlsTidb(testbed: Testbed, tls: CertificateFiles): Promise<TidbProcess> {
  const folder = join(testbed.folder, 'tidb')
  const pd = testbed.cluster!.pdAddresses
  const tidb = await TidbProcess.spawn({ program: await tidbProgram(), folder, pd, tls })
  testbed.servers.push(tidb)
  return await tidb.ready()
}

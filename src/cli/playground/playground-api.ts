/** The playground's `karst api`. It runs in the playground's own process, on loopback. */
import { join } from 'node:path'
import { shellWord } from '../../common/shell.js'
import { readFileIfThere, writeFileDurably } from '../../runtime/files/files.js'
import { readText } from '../../runtime/files/text-file.js'
import { loopbackPorts } from '../../runtime/network/loopback-ports.js'
import { quietLog } from '../../runtime/process/logging.js'
import { commandTls } from '../../security/command-tls.js'
import type { PlaygroundTls } from './playground-tls.js'

export interface PlaygroundApi {
  readonly url: string
  /** It may read and write the keyspace DEFAULT. */
  readonly token: string
  /** Commands that write a key and read it. */
  readonly examples: readonly string[]
}

const defaultPort = 2390

/** The server stops when `signal` aborts. Its token is kept with the data, so that programs go on working after a restart. */
export async function startPlaygroundApi(
  { dataDir, inMemory, pdPort }: { readonly dataDir: string; readonly inMemory?: true; readonly pdPort: number },
  pdAddresses: readonly string[],
  tls: PlaygroundTls | undefined,
  signal: AbortSignal,
): Promise<PlaygroundApi> {
  const [{ Access, digestOfToken, newToken }, { startApi }, { openConnection }] = await Promise.all([
    import('../../api/access.js'),
    import('../../api/server.js'),
    import('../../client/connect/connection.js'),
  ])
  const tokenPath = join(dataDir, 'api-token')
  const stored = inMemory ? undefined : readFileIfThere(tokenPath)?.trim()
  const token = stored || newToken()
  if (!inMemory && token !== stored) writeFileDurably(tokenPath, `${token}\n`)
  const access = new Access({ playground: { 'token-sha256': [digestOfToken(token)], 'read-write': ['DEFAULT'] } })
  const https = tls && { cert: readText(tls.node.certPath), key: readText(tls.node.keyPath) }
  const [port] = await loopbackPorts([pdPort === 0 ? 0 : defaultPort])
  const log = quietLog()
  const { client } = openConnection({ name: 'api', log, pdAddresses, tls: tls && commandTls(tls.writer) })
  const server = await startApi({ client, access, https, log, address: `127.0.0.1:${port}` })
  // The nodes stop at the same time, so running requests cannot finish.
  const stop = (): void => void Promise.all([server.close(), client.close()])
  if (signal.aborted) stop()
  else signal.addEventListener('abort', stop)

  const flags = `${tls ? `--cacert ${shellWord(tls.node.caPath)} ` : ''}-H ${shellWord(`Authorization: Bearer ${token}`)}`
  const curl = (path: string, body: object): string =>
    `curl ${flags} ${server.url}/v1/keyspaces/DEFAULT/${path} -d ${shellWord(JSON.stringify(body))}`
  const examples = [
    curl('write', { writes: [{ type: 'put', key: 'hello', value: 'world' }] }),
    curl('read', { reads: [{ type: 'key', key: 'hello' }] }),
  ]
  return { url: server.url, token, examples }
}

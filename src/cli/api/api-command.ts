import { InvalidArgumentError, type Command } from 'commander'
import { createSecureContext } from 'node:tls'
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { Access, digestOfToken, newToken } from '../../api/access.js'
import { openApiDocument } from '../../api/openapi.js'
import { checkListener, startApi, type ApiSettings, type HttpsKeys } from '../../api/server.js'
import { readText } from '../../runtime/files/text-file.js'
import { isAddress } from '../../runtime/network/advertise.js'
import { usageError } from '../../runtime/process/command-error.js'
import { createLog } from '../../runtime/process/logging.js'
import { StartupError } from '../../runtime/process/startup-error.js'
import { addressesOption } from '../arguments.js'
import { withClient } from '../connection.js'
import { printJson, printLine } from '../output.js'

interface ApiFlags {
  readonly pd: readonly string[]
  readonly addr: string
  readonly accessFile?: string
  readonly httpsCert?: string
  readonly httpsKey?: string
  readonly httpsClientCa?: string
  readonly json?: true
}

const help = `
Examples:
  karst api --new-token                         print a token, and its line for the access file
  karst api --access-file access.toml           serve on loopback
  karst api --access-file access.toml --addr 10.0.0.5:2390 --https-cert api.pem --https-key api-key.pem
  karst api --openapi                           print the OpenAPI document

The access file has a table for each caller:
  [shop-app]
  token-sha256 = ["DIGEST"]                     or: certificates = ["COMMON-NAME"]
  read-write = ["shop"]
  read-only = ["DEFAULT"]

SIGHUP reads the access file and the HTTPS files again. SIGTERM lets running requests finish.`

const connectMs = 10_000

function listenOption(text: string): string {
  if (isAddress(text.replace(/:0$/, ':1'))) return text
  throw new InvalidArgumentError('Expected host:port.')
}

export function register(program: Command): void {
  program
    .command('api')
    .description('serve transactions, tables and watches as HTTP and JSON')
    .addHelpText('after', help)
    .option('--access-file <file>', 'the callers and their keyspaces (TOML); required')
    .option('--addr <host:port>', 'where to listen; anything but loopback needs HTTPS', listenOption, '127.0.0.1:2390')
    .option('--https-cert <file>', 'the certificate that the server shows to its callers (PEM)')
    .option('--https-key <file>', 'its private key (PEM)')
    .option('--https-client-ca <file>', "accept callers' certificates from this CA (PEM)")
    .option('--pd <addresses>', 'PD client addresses (host:port, comma-separated)', addressesOption, ['127.0.0.1:2379'])
    .option('--new-token', 'print a new token and its digest, and exit')
    .option('--openapi', 'print the OpenAPI document, and exit')
    .option('--json', 'print the result, or the URL when the server is ready, as JSON')
    .action(async (flags: ApiFlags & { readonly newToken?: true; readonly openapi?: true }) => {
      if (flags.openapi) printLine(JSON.stringify(openApiDocument(), null, 2))
      else if (flags.newToken) printToken(flags)
      else await serve(flags)
    })
}

function printToken({ json }: ApiFlags): void {
  const token = newToken()
  const sha256 = digestOfToken(token)
  if (json) printJson({ token, sha256 })
  else printLine(`For the caller:       ${token}\nFor the access file:  token-sha256 = ["${sha256}"]`)
}

function readHttpsKeys({ httpsCert, httpsKey, httpsClientCa }: ApiFlags): HttpsKeys | undefined {
  if ((httpsCert ?? httpsKey ?? httpsClientCa) === undefined) return undefined
  if (httpsCert === undefined || httpsKey === undefined)
    throw usageError('HTTPS needs both --https-cert and --https-key')
  try {
    const keys = {
      cert: readText(httpsCert),
      key: readText(httpsKey),
      ca: httpsClientCa === undefined ? undefined : readText(httpsClientCa),
    }
    // OpenSSL takes an empty text for an absent one, and ignores a CA that it cannot parse.
    if (!new X509Certificate(keys.cert).checkPrivateKey(createPrivateKey(keys.key)))
      throw new Error('the key does not belong to the certificate')
    if (keys.ca !== undefined) new X509Certificate(keys.ca)
    createSecureContext(keys)
    return keys
  } catch (cause) {
    const files = [httpsCert, httpsKey, httpsClientCa ?? []].flat().join(', ')
    throw new StartupError('config', `the HTTPS files ${files} cannot be used: ${(cause as Error).message}`, { cause })
  }
}

async function serve(flags: ApiFlags): Promise<void> {
  const { accessFile, addr: address, pd } = flags
  if (accessFile === undefined)
    throw usageError('karst api needs --access-file, because every request needs a token or a certificate')
  const readSettings = (): ApiSettings => ({ access: Access.read(accessFile), https: readHttpsKeys(flags) })
  const settings = readSettings()
  checkListener(address, settings.https !== undefined)
  const log = createLog({ level: 'info', format: flags.json ? 'json' : 'text', file: '' })
  await withClient({ pd, timeoutMs: connectMs }, async client => {
    const server = await startApi({ ...settings, client, address, log })
    process.on('SIGHUP', () => {
      try {
        server.reload(readSettings())
        log('api', 'info', 'api.reloaded')
      } catch (error) {
        log('api', 'error', 'api.reload-failed', {
          reason: `${(error as Error).message}. The earlier files stay in use`,
        })
      }
    })
    const stopping = new Promise(resolve => process.on('SIGTERM', resolve).on('SIGINT', resolve))
    if (flags.json) printJson({ url: server.url, pid: process.pid })
    else printLine(`karst api is ready at ${server.url}`)
    await stopping
    log('api', 'info', 'api.stopping')
    await server.close()
  })
}

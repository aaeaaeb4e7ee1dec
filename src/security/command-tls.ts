import { TlsConfigError, TlsCredentials } from '../transport/tls/credentials.js'
import { StartupError } from '../runtime/process/startup-error.js'

/** The CLI keeps its TLS flags in these variables, so the worker processes of `karst bench` and `karst verify` inherit them. */
export const tlsVariables = { caPath: 'KARST_CA_PATH', certPath: 'KARST_CERT_PATH', keyPath: 'KARST_KEY_PATH' } as const

type Paths = { readonly [Name in keyof typeof tlsVariables]?: string | undefined }

const inherited = (): Paths =>
  Object.fromEntries(Object.entries(tlsVariables).map(([name, variable]) => [name, process.env[variable]]))

/** The variables that give a child process this certificate. */
export const tlsEnvironment = ({ caPath, certPath, keyPath }: Paths): NodeJS.ProcessEnv => ({
  [tlsVariables.caPath]: caPath,
  [tlsVariables.certPath]: certPath,
  [tlsVariables.keyPath]: keyPath,
})

/** The client certificate of this CLI command. undefined: plaintext. @throws StartupError('config') */
export function commandTls(
  { caPath = '', certPath = '', keyPath = '' }: Paths = inherited(),
): TlsCredentials | undefined {
  const missing = Object.entries({ '--ca-path': caPath, '--cert-path': certPath, '--key-path': keyPath }).filter(
    ([, path]) => path === '',
  )
  if (missing.length === 3) return undefined
  if (missing.length > 0) {
    throw new StartupError(
      'config',
      `TLS needs a CA, a certificate and a key: add ${missing.map(([flag]) => flag).join(' and ')}`,
    )
  }
  try {
    return new TlsCredentials({ caPath, certPath, keyPath })
  } catch (error) {
    throw error instanceof TlsConfigError ? new StartupError('config', error.message, { cause: error }) : error
  }
}

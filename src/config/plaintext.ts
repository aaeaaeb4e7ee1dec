/** Without TLS nobody is authenticated, so a server listens beyond loopback only with the operator's consent. */
import { isLoopback, withoutScheme } from '../runtime/network/advertise.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { Field } from './fields.js'
import type { ConfigMistake, ConfigValues } from './load.js'
import { hasTls } from './security-fields.js'

const key = 'security.allow-plaintext'
/** Gives the consent where a configuration file must also suit a release that does not know the key. */
export const plaintextVariable = 'KARST_ALLOW_PLAINTEXT'

export const isPlaintextAllowed = (): boolean => ['1', 'true'].includes(process.env[plaintextVariable] ?? '')

export const plaintextField: Field = {
  key,
  kind: 'boolean',
  default: false,
  defaultOf: isPlaintextAllowed,
  flag: 'allow-plaintext',
  doc:
    'Listen on addresses other than loopback without TLS. Anyone who can reach them can read and change all data. ' +
    `Not given: true if the environment has ${plaintextVariable}=1.`,
}

function listenerKeys(values: ConfigValues): readonly string[] {
  if (values.schema.fields.some(field => field.key === 'client-urls'))
    return ['client-urls', 'peer-urls', 'status-addr', 'grpc-addr']
  const standard = values.boolean('server.enable-standard-grpc') ? ['server.standard-grpc-addr'] : []
  return ['server.addr', 'server.status-addr', 'server.grpc-addr', ...standard]
}

/**
 * The addresses beyond loopback, each with its key.
 * @param values  of a store, a node or a PD member. A listener that they do not name takes the host of one that they do.
 */
export const exposedListeners = (values: ConfigValues): string[] =>
  listenerKeys(values).flatMap(name =>
    [values.list(name)]
      .flat()
      .map(withoutScheme)
      .flatMap(address => (address === '' || isLoopback(address) ? [] : `${address} (${name})`)),
  )

export function plaintextMistakes(values: ConfigValues): ConfigMistake[] {
  const exposed = hasTls(values) || values.boolean(key) ? [] : exposedListeners(values)
  if (exposed.length === 0) return []
  const text =
    `TLS is off, so anyone who can reach ${exposed.join(', ')} could read and change all data. Set security.ca-path, ` +
    'security.cert-path and security.key-path, or listen on 127.0.0.1. On a network that you trust, allow plaintext with ' +
    `--allow-plaintext, ${key} = true or the environment variable ${plaintextVariable}=1`
  return [{ where: 'security', text }]
}

/** @throws StartupError('config') */
export function refusePlaintext(values: ConfigValues): void {
  const [mistake] = plaintextMistakes(values)
  if (mistake !== undefined) throw new StartupError('config', mistake.text)
}

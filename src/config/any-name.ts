/**
 * TLS without any list of names makes every certificate of the CA an admin. The CA may also sign for others, as a company's does, so a
 * server accepts that only with the operator's consent.
 */
import { roles } from '../common/roles.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { Field } from './fields.js'
import type { ConfigMistake, ConfigValues } from './load.js'
import { exposedListeners } from './plaintext.js'
import { hasTls } from './security-fields.js'

const key = 'security.allow-any-cn'
/** Gives the consent where a configuration file must also suit a release that does not know the key. */
const variable = 'KARST_ALLOW_ANY_CN'

export const anyNameField: Field = {
  key,
  kind: 'boolean',
  default: false,
  defaultOf: () => ['1', 'true'].includes(process.env[variable] ?? ''),
  flag: 'allow-any-cn',
  doc:
    'Start with TLS although the role lists and cert-allowed-cn are empty. Every certificate of the CA is then an admin. ' +
    `Not given: true if the environment has ${variable}=1.`,
}

/** @param values  of a store, a node or a PD member */
export function anyNameMistakes(values: ConfigValues): ConfigMistake[] {
  const hasNames = [...roles, 'cert-allowed'].some(list => values.list(`security.${list}-cn`).length > 0)
  if (!hasTls(values) || hasNames || values.boolean(key)) return []
  const text =
    'no certificate name is listed, so every certificate of the CA would be an admin. List the common names of the nodes, TiDB ' +
    'and the operators in security.admin-cn, and those of other clients in security.read-write-cn or read-only-cn. If the CA signs ' +
    `only for admins of this cluster, allow that with --allow-any-cn, ${key} = true or the environment variable ${variable}=1`
  return [{ where: 'security', text }]
}

/** For `startCluster`, which needs no names while it listens only on loopback. @throws StartupError('config') */
export function refuseAnyNameIfExposed(values: ConfigValues): void {
  const [mistake] = exposedListeners(values).length > 0 ? anyNameMistakes(values) : []
  if (mistake !== undefined) throw new StartupError('config', mistake.text)
}

/** How a schema reads the files and command lines of TiKV or PD. */

/** What a value in TiKV's or PD's notation means here. */
export type Translation =
  | { readonly raw: unknown; readonly warning?: string }
  /** `default`: as if the key were absent. `unused`: the same, and it is listed among the unused keys. */
  | 'default'
  | 'unused'

/** A security or durability setting that karst has in one form only. Any other value is an error. */
export interface FixedSetting {
  readonly accepted: readonly unknown[]
  /** Explains why other values are refused, and what to do instead. */
  readonly advice: string
  /** The error must not quote the value. */
  readonly isSecret?: true
}

/** An unused key, some of whose values ask to keep or protect data in a way that karst lacks. Those values are errors. */
export interface Safeguard {
  readonly isRequested: (raw: unknown) => boolean
  /** Explains what karst would do instead, and what the operator can do. */
  readonly advice: string
}

export interface Upstream {
  readonly name: 'TiKV' | 'PD'
  /** Keys without meaning here: names separated by white space, by table. The name `*` stands for everything in the table. */
  readonly unused: Readonly<Record<string, string>>
  readonly fixed: Readonly<Record<string, FixedSetting>>
  readonly safeguards: Readonly<Record<string, Safeguard>>
  /** Other names of a key. */
  readonly aliases: Readonly<Record<string, string>>
  /** Further flags without their dashes, and the key that each sets. One letter is a short flag. */
  readonly flags: Readonly<Record<string, string>>
  /** Translations of upstream values, by key. undefined: the value needs no translation. */
  readonly translations: Readonly<Record<string, (raw: unknown, memoryBytes: number) => Translation | undefined>>
}

export const unusedKeys = ({ unused }: Upstream): string[] =>
  Object.entries(unused).flatMap(([table, names]) =>
    names.split(/\s+/).map(name => (table === '' ? name : `${table}.${name}`)),
  )

export const isListed = (names: readonly string[], key: string): boolean =>
  names.some(name => name === key || (name.endsWith('.*') && `${key}.`.startsWith(name.slice(0, -1))))

/** Why an unused key cannot have this value; undefined if it can be ignored. */
export function safeguardRefusal({ safeguards }: Upstream, key: string, raw: unknown): string | undefined {
  const safeguard = Object.hasOwn(safeguards, key) ? safeguards[key] : undefined
  return safeguard?.isRequested(raw) ? `${key} = ${String(raw)} is not supported: ${safeguard.advice}` : undefined
}

/** A safeguard that every value but `usual` requests. */
export const unless = (usual: boolean, advice: string): Safeguard => ({
  isRequested: raw => String(raw).toLowerCase() !== String(usual),
  advice,
})

/** A number without a unit: in a file a number, in a flag its digits. */
export const plainNumber = (raw: unknown): number | undefined =>
  typeof raw === 'number' ? raw : typeof raw === 'string' && /^\d+(\.\d+)?$/.test(raw.trim()) ? Number(raw) : undefined

/** A translation for a limit that 0 turns off upstream. */
export const zeroMeans =
  (value: unknown) =>
  (raw: unknown): Translation | undefined =>
    /^0+(\.0+)? *([KMGTP]i?B?|B)?$/.test(String(raw)) ? { raw: value } : undefined

const logLevels = new Map([
  ['trace', 'debug'],
  ['warning', 'warn'],
  ['critical', 'error'],
  ['fatal', 'error'],
  ['panic', 'error'],
  ['dpanic', 'error'],
])

export const logAliases = {
  'log-level': 'log.level',
  'log-file': 'log.file.filename',
  'log-format': 'log.format',
} as const

export const logTranslations: Upstream['translations'] = {
  'log.level': raw =>
    typeof raw === 'string' ? { raw: logLevels.get(raw.toLowerCase()) ?? raw.toLowerCase() } : undefined,
  'log.format': raw => (raw === 'console' ? { raw: 'text' } : undefined),
}

const redactions = new Map([
  ['on', true],
  ['marker', true],
  ['off', false],
])

export const redactionTranslation: Upstream['translations'] = {
  'security.redact-info-log': raw =>
    typeof raw === 'string' ? { raw: redactions.get(raw.toLowerCase()) ?? raw } : undefined,
}

const awsCredentials =
  "karst takes KMS credentials from the AWS credential chain of the node's process. Remove this key"
const otherVendor = 'karst supports only AWS KMS, or a master key in a file. Remove this key'
const azureKeys = `tenant-id client-id keyvault-url hsm-name hsm-url client-certificate client-certificate-path
  client-certificate-password client-secret`

/** The credentials of a master key's vendor. */
export const kmsCredentials: Upstream['fixed'] = Object.fromEntries(
  ['master-key', 'previous-master-key'].flatMap(table =>
    [
      'aws.access-key',
      'aws.secret-access-key',
      'gcp.credential-file-path',
      ...azureKeys.split(/\s+/).map(name => `azure.${name}`),
    ].map(name => [
      `security.encryption.${table}.${name}`,
      { accepted: [''], advice: name.startsWith('aws.') ? awsCredentials : otherVendor, isSecret: true },
    ]),
  ),
)

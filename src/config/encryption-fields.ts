/** The `security.encryption` settings of stores and PD members, and the redaction of logs that comes with them. */
import type { Field, Rule, Values } from './fields.js'

const table = 'security.encryption'
const methodKey = `${table}.data-encryption-method`
const dayMs = 86_400_000
const masterTables = ['master-key', 'previous-master-key'] as const

export const encryptionMethods = ['plaintext', 'aes128-ctr', 'aes192-ctr', 'aes256-ctr'] as const
export type EncryptionMethod = (typeof encryptionMethods)[number]

export interface KmsKey {
  readonly type: 'kms'
  readonly keyId: string
  /** Both may be empty. */
  readonly region: string
  readonly endpoint: string
  /** Default: those of the AWS credential chain. */
  readonly credentials?: { readonly accessKeyId: string; readonly secretAccessKey: string } | undefined
  /** A request has named the key, so the node's AWS configuration does not choose its endpoint. */
  readonly isFromRequest?: true
}
export type MasterKeySource = { readonly type: 'file'; readonly path: string } | KmsKey

export interface EncryptionSettings {
  readonly method: EncryptionMethod
  readonly rotationMs: number
  /** undefined: its type is `plaintext`. */
  readonly masterKey: MasterKeySource | undefined
  readonly previousMasterKey: MasterKeySource | undefined
}

function masterKeyFields(name: (typeof masterTables)[number]): Field[] {
  const docs = {
    type: 'Where the master key is, which seals the data keys. plaintext: there is none.',
    path: 'For the type file: a file with 64 hex digits.',
    'key-id': 'For the type kms: the id, ARN or alias of a symmetric key in AWS KMS.',
    region: "For the type kms: the key's region. Empty: that of the AWS configuration.",
    endpoint: "For the type kms: the URL of the service. Empty: AWS's.",
    vendor: 'For the type kms. Only aws is supported.',
  }
  return Object.entries(docs).map(([part, doc]) => ({
    key: `${table}.${name}.${part}`,
    isLive: 'file',
    doc:
      name === 'master-key'
        ? doc
        : `Like master-key.${part}. This key is tried if the master key cannot open the data keys.`,
    ...(part === 'type'
      ? { kind: 'choice', choices: ['plaintext', 'file', 'kms'], default: 'plaintext' }
      : { kind: 'text', default: part === 'vendor' ? 'aws' : '' }),
  }))
}

export const encryptionFields: readonly Field[] = [
  {
    key: methodKey,
    kind: 'choice',
    choices: encryptionMethods,
    default: 'plaintext',
    doc: 'The cipher for new files. A cipher needs a master key.',
  },
  {
    key: `${table}.data-key-rotation-period`,
    kind: 'duration',
    default: 7 * dayMs,
    max: 36_500 * dayMs,
    isLive: 'file',
    doc: 'Age at which the data key for new files is replaced.',
  },
  ...masterTables.flatMap(masterKeyFields),
  {
    key: 'security.redact-info-log',
    kind: 'boolean',
    default: false,
    defaultOf: values => values.text(methodKey) !== 'plaintext',
    isLive: 'file',
    doc: 'Omit keys and values from the log and from reported slow requests. The default is true if data is encrypted.',
  },
]

function masterKeyMistake(values: Values, name: string): string | undefined {
  const prefix = `${table}.${name}`
  const text = (part: string): string => values.text(`${prefix}.${part}`)
  const type = text('type')
  if (!['', 'aws'].includes(text('vendor')))
    return `${prefix}.vendor is "${text('vendor')}", but karst supports only AWS KMS. Use aws, or a master key in a file`
  if (type === 'plaintext') {
    const given = ['path', 'key-id', 'region', 'endpoint'].find(part => text(part) !== '')
    return given === undefined
      ? undefined
      : `${prefix}.${given} is set, but ${prefix}.type is plaintext: set it to file or kms`
  }
  const needed = type === 'file' ? 'path' : 'key-id'
  if (text(needed) === '') return `${prefix}.type is ${type}, which needs ${prefix}.${needed}`
  // Do not quote the endpoint, because it may contain credentials.
  return text('endpoint') === '' || (/^https?:\/\/[^@?#]+$/i.test(text('endpoint')) && URL.canParse(text('endpoint')))
    ? undefined
    : `${prefix}.endpoint must be an http:// or https:// URL without a user name or a query`
}

export const encryptionRules: readonly Rule[] = [
  {
    keys: [methodKey, `${table}.master-key.type`],
    check: values =>
      values.text(methodKey) !== 'plaintext' && values.text(`${table}.master-key.type`) === 'plaintext'
        ? `${methodKey} is ${values.text(methodKey)}, which needs a master key: set ${table}.master-key.type to file or kms`
        : undefined,
  },
  ...masterTables.map(name => ({
    keys: masterKeyFields(name).map(({ key }) => key),
    check: (values: Values) => masterKeyMistake(values, name),
  })),
]

export function encryptionSettings(values: Values): EncryptionSettings {
  const [masterKey, previousMasterKey] = masterTables.map((name): MasterKeySource | undefined => {
    const text = (part: string): string => values.text(`${table}.${name}.${part}`)
    if (text('type') === 'plaintext') return undefined
    return text('type') === 'file'
      ? { type: 'file', path: text('path') }
      : { type: 'kms', keyId: text('key-id'), region: text('region'), endpoint: text('endpoint') }
  })
  return {
    method: values.text(methodKey) as EncryptionMethod,
    rotationMs: values.number(`${table}.data-key-rotation-period`),
    masterKey,
    previousMasterKey,
  }
}

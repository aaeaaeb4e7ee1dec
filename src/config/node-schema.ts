/** The configuration of `karst node`: a store's keys, which apply to the whole node, and the number of stores. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { portOf } from '../runtime/network/advertise.js'
import type { Field, Rule, Schema } from './fields.js'
import { storeSchema } from './store-schema.js'

export const storesKey = 'node.stores'
export const dataDirsKey = 'storage.data-dir'
export const storesMax = 64

/** The keys that a node adds, or that mean something else than for one store. */
export const nodeFields: readonly Field[] = [
  {
    key: storesKey,
    kind: 'integer',
    default: 0,
    min: 0,
    max: storesMax,
    flag: 'stores',
    isLive: 'file',
    doc:
      'Number of stores. A higher number adds stores, and a lower one drains and deletes some. 0: the recorded number, which the ' +
      'first start chooses from the cores and the memory.',
  },
  {
    key: dataDirsKey,
    kind: 'list',
    default: ['./karst-data/node'],
    flag: 'data-dir',
    isRepeated: true,
    doc: 'Directories for the stores, one for each disk. The flag may be repeated. The folder of an existing store is adopted.',
  },
  {
    key: 'server.addr',
    kind: 'address',
    default: '127.0.0.1:20160',
    flag: 'addr',
    doc:
      'Address of the first store. The others take the following ports. Port 0 picks free ports once. If it is not set, the node ' +
      'keeps its recorded addresses.',
  },
  {
    key: 'server.status-addr',
    kind: 'address',
    default: '127.0.0.1:20180',
    flag: 'status-addr',
    doc:
      'HTTP address for /status, /ready and /metrics of the whole node. If it is not set, its port is that of server.addr plus 20. ' +
      'Empty: disabled, also for the stores.',
  },
]

const distinctPorts = (key: string): Rule => ({
  keys: [key, 'server.addr'],
  check: values => {
    const port = portOf(values.text(key))
    return port === 0 || port !== portOf(values.text('server.addr'))
      ? undefined
      : `${key} and server.addr both have port ${port}`
  },
})

const nodeRules: readonly Rule[] = [
  {
    keys: [dataDirsKey],
    check: values => {
      const { length } = values.list(dataDirsKey)
      if (length > storesMax) return `${dataDirsKey} has ${length} directories, and the limit is ${storesMax}`
      return length === 0 || values.list(dataDirsKey).includes('') ? `${dataDirsKey} must not be empty` : undefined
    },
  },
  distinctPorts('server.grpc-addr'),
  distinctPorts('server.standard-grpc-addr'),
]

/** The store's keys that a node accepts. The node id is not one of them, because a node keeps it in its folder. */
const isInherited = (key: string): boolean => key !== 'server.node-id'
const { fields, rules, upstream } = storeSchema

export const nodeSchema: Schema = {
  program: 'karst node',
  fields: [
    ...nodeFields,
    ...fields.filter(({ key }) => isInherited(key) && !nodeFields.some(field => field.key === key)),
  ],
  rules: [...rules.filter(({ keys }) => keys.every(isInherited)), ...nodeRules],
  // Treat a single string as one path, which may contain commas.
  upstream: {
    ...upstream,
    translations: {
      ...upstream.translations,
      [dataDirsKey]: raw => (typeof raw === 'string' ? { raw: [raw] } : undefined),
    },
  },
  identityFile: values =>
    values
      .list(dataDirsKey)
      .flatMap(folder => [join(folder, 'NODE.json'), join(folder, 'STORE.json')])
      .find(existsSync) ?? '',
}

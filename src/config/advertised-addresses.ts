import { parseInitialCluster } from '../pd/config.js'
import { withoutScheme } from '../runtime/network/advertise.js'
import { parseAddress } from '../transport/address.js'
import type { Rule, Values } from './fields.js'
import type { ConfigValues } from './load.js'

const wildcard = /^(0+(\.0+){0,3}|\[[0:]+\]):/

/** An address that is given to others must not be a wildcard. @param addressesOf  by default the key's own value */
export const reachableRule = (
  key: string,
  addressesOf = (values: Values): readonly string[] => [values.list(key)].flat(),
): Rule => ({
  keys: [key],
  isForNewData: true,
  check: values => {
    const any = addressesOf(values).find(address => wildcard.test(withoutScheme(address)))
    return (
      any && `${key} has the wildcard address ${any}, which nobody can connect to; use an address that others can reach`
    )
  },
})

/** The hosts at which others reach a node. */
export interface NodeHosts {
  /** The hosts that are advertised to nodes and clients. */
  readonly advertised: readonly string[]
  /** The hosts on which only the status port listens. */
  readonly statusOnly: readonly string[]
}

/** @param values  of a store or of a PD member */
export function hostsOf(values: ConfigValues): NodeHosts {
  const hosts = (addresses: readonly string[]): readonly string[] => [
    ...new Set(
      addresses
        .map(withoutScheme)
        .flatMap(address => (wildcard.test(address) ? [] : (parseAddress(address)?.host ?? []))),
    ),
  ]
  const addresses = 'client-urls' in values.all() ? pdAddresses(values) : storeAddresses(values)
  const advertised = hosts(addresses.advertised)
  return { advertised, statusOnly: hosts(addresses.statusOnly).filter(host => !advertised.includes(host)) }
}

function storeAddresses(values: ConfigValues): NodeHosts {
  const text = (name: string): string => values.text(`server.${name}`)
  const standard = values.boolean('server.enable-standard-grpc')
    ? text('advertise-standard-grpc-addr') || text('standard-grpc-addr')
    : ''
  return {
    advertised: [text('advertise-addr') || text('addr'), standard, text('grpc-addr'), text('advertise-status-addr')],
    statusOnly: text('advertise-status-addr') === '' ? [text('status-addr')] : [],
  }
}

function pdAddresses(values: Values): NodeHosts {
  const urls = (key: string): readonly string[] =>
    values.list(values.list(`advertise-${key}`).length > 0 ? `advertise-${key}` : key)
  const initial = parseInitialCluster(values.text('initial-cluster'))
  const founders = initial.ok && initial.value.length > 1 ? initial.value : []
  const peers =
    values.list('join').length > 0
      ? urls('peer-urls')
      : founders.find(({ name }) => name === values.text('name'))?.peerUrls
  // A lone member serves its status pages at its peer URL.
  const status =
    values.text('status-addr') === '' && peers === undefined ? values.list('peer-urls') : [values.text('status-addr')]
  return { advertised: [...urls('client-urls'), ...(peers ?? []), values.text('grpc-addr')], statusOnly: status }
}

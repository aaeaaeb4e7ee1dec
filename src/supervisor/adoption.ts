/** Takes over the folders of existing stores. A folder has only the store's id, so its addresses and labels come from PD. */
import { grpcAddressLabel, standardAddressLabel } from '../gateway/store-labels.js'
import { isOwnLabel } from '../pd/core/stores/store-labels.js'
import type { StoreMeta } from '../wire/messages.js'
import type { ConfigValues } from '../config/load.js'
import { hostOf, portOf, secondPortStep } from '../runtime/network/advertise.js'
import { basesOf } from './addresses.js'
import type { Place } from './data-dirs.js'
import type { NodeRecord, StoreRecord } from './record.js'

export interface Adopted extends Place {
  readonly meta: StoreMeta
}

/** Derives a store's address settings from the addresses that it registered with PD. */
function settingsOf({ address, statusAddress, labels }: StoreMeta): NodeRecord['bases'] {
  const standard = labels[standardAddressLabel] ?? ''
  return {
    'server.addr': address,
    'server.status-addr': statusAddress,
    'server.grpc-addr': labels[grpcAddressLabel] ?? '',
    'server.standard-grpc-addr': standard === `${hostOf(address)}:${portOf(address) + secondPortStep}` ? '' : standard,
  }
}

/**
 * The stores keep their addresses, unless the configuration has `server.addr` and that names none of them. The first store's status
 * address becomes the node's, and the labels that all have in common also apply to later stores.
 */
export function adopt(record: NodeRecord, adopted: readonly Adopted[], values: ConfigValues): NodeRecord {
  const sorted = [...adopted].sort((left, right) => portOf(left.meta.address) - portOf(right.meta.address))
  const isFirst = record.nextNumber === 1
  const bases = isFirst ? basesOf(values, settingsOf(sorted[0]!.meta)) : record.bases
  const base = bases['server.addr']!
  const advertised = bases['server.advertise-addr']!
  const isMoved = isFirst && portOf(base) !== 0 && !sorted.some(({ meta }) => meta.address === (advertised || base))
  const given = values.labels('server.labels')
  const stores = sorted.map(({ disk, folder, meta }, at): StoreRecord => {
    const own = settingsOf(meta)
    const address =
      advertised === ''
        ? meta.address
        : `${hostOf(base)}:${portOf(meta.address) - (portOf(base) === 0 ? 0 : portOf(advertised) - portOf(base))}`
    // A series that the configuration defines is assigned from its base.
    const inherited = (key: string): string => (values.isGiven(key) || values.isGiven('server.addr') ? '' : own[key]!)
    return {
      number: record.nextNumber + at,
      disk,
      folder,
      storeId: meta.storeId,
      state: 'active',
      listeners: {
        address: isMoved ? '' : address,
        status: '',
        grpc: inherited('server.grpc-addr'),
        standardGrpc: inherited('server.standard-grpc-addr'),
      },
      labels: Object.fromEntries(
        Object.entries(meta.labels).filter(([name]) => !isOwnLabel(name) && !Object.hasOwn(given, name)),
      ),
    }
  })
  const common = Object.entries(stores[0]!.labels).filter(([name, value]) =>
    stores.every(store => store.labels[name] === value),
  )
  return {
    ...record,
    bases,
    nextNumber: record.nextNumber + stores.length,
    stores: [...record.stores, ...stores],
    labels: isFirst ? { ...record.labels, ...Object.fromEntries(common) } : record.labels,
  }
}

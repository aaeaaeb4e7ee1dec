/** Which keys a port serves. See docs/design/key-views.md. */
import type { StoreMeta } from '../../wire/messages.js'
import { V1Keys, type V1Api } from './v1-keys.js'
import { apiLabel, grpcAddressLabel, standardAddressLabel, standardApiLabel } from '../store-labels.js'

/** standard: PD's client port and the stores' default gRPC listeners. extra: `--grpc-addr`, and PD's status port. */
export type Port = 'standard' | 'extra'
export type KeyView = V1Api | '2'

/** The version of TiKV and PD whose behaviour clients find. TiDB's tools refuse to work with karst's own version number. */
export const tikvVersion = '8.5.0'

type Labelled = Pick<StoreMeta, 'labels'>

/** The view that was chosen for the standard ports when the cluster was created; undefined: the default. */
export const recordedView = (stores: readonly Labelled[]): KeyView | undefined =>
  stores.map(({ labels }) => labels[standardApiLabel]).find(view => view !== undefined) as KeyView | undefined

export function viewOf(port: Port, stores: readonly Labelled[]): KeyView {
  const api = stores[0]?.labels[apiLabel] as V1Api | undefined
  return api ?? (port === 'extra' ? '2' : (recordedView(stores) ?? '1'))
}

/** The key translation of a view; undefined for API V2, which needs none. */
export const v1KeysOf = (view: KeyView): V1Keys | undefined => (view === '2' ? undefined : new V1Keys(view))

/** A store without a listener for the port keeps its native address, so that no client is sent to another view. */
export const addressOn = (port: Port, { labels, address }: StoreMeta): string =>
  labels[port === 'standard' ? standardAddressLabel : grpcAddressLabel] ?? address

/** The end of the error for a client that uses API V2 on a port with the V1 view. */
export const useV2Advice =
  'connect without a keyspace. API V2 needs a cluster with storage.api-version = 2: if that is only the default, ' +
  "use the address of PD's --grpc-addr; PD's client port serves V2 only if it was set explicitly when the cluster was created"

/** How TiDB's resource groups are stored in the etcd store: as protobuf, under the keys that its controller watches. */
import { defaultGroupName, groupPriority } from '../meta/resource-control.js'
import { GroupMode, type ResourceGroup } from './generated/resource_manager.js'
import { unlimited } from './group-settings.js'
import { codecOf } from './proto-codec.js'

export const groupCodec = codecOf<ResourceGroup>('resource_manager.ResourceGroup')

/** The default resource group exists without being stored, until it is modified. */
export const defaultGroup = {
  name: defaultGroupName,
  mode: GroupMode.RUMode,
  ruSettings: { ru: { settings: unlimited } },
  priority: groupPriority.medium,
}

/** Any etcd client can write these keys. A value that is no group is ignored. */
export function groupsIn(kvs: readonly { readonly value: Uint8Array }[]): ResourceGroup[] {
  return kvs.flatMap(({ value }) => {
    try {
      return [groupCodec.decode(value)].filter(({ name }) => name !== '')
    } catch {
      return []
    }
  })
}

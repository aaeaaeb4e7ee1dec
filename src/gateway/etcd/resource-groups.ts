/** TiDB's resource groups. They are stored under the keys that its controller watches, and token-stream.ts enforces their limits. */
import { groupPriority } from '../../meta/resource-control.js'
import { prefixEnd, utf8 } from '../../common/encoding/bytes.js'
import { deleteKeys, putKey, putKeyIfPresent, readKeys } from '../../pd/api.js'
import { GroupMode, type ResourceGroup, type ResourceManagerService } from '../../kvproto/generated/resource_manager.js'
import { groupKeyPrefix } from '../../kvproto/group-settings.js'
import { defaultGroup, groupCodec, groupsIn } from '../../kvproto/resource-groups.js'
import { CallError, Status, type UnaryCalls } from '../grpc/call.js'
import type { EtcdAccess } from './etcd-access.js'

const nameLengthMax = 32
const success = { body: 'Success!' }

const keyOf = (name: string): Uint8Array => utf8(groupKeyPrefix + name)
const notFound = (name: string): CallError =>
  new CallError(Status.NOT_FOUND, `the ${name} resource group does not exist`)

function checked(group: ResourceGroup | undefined): {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly name: string
} {
  const invalid = (reason: string): CallError =>
    new CallError(Status.INVALID_ARGUMENT, `invalid resource group: ${reason}`)
  if (group === undefined) throw invalid('the request has none')
  const { name, priority, mode } = group
  const { length } = [...name]
  if (length === 0 || length > nameLengthMax)
    throw invalid(`the name has ${length} characters, and must have 1 to ${nameLengthMax}`)
  if (priority > groupPriority.max)
    throw invalid(`the priority is ${priority}, and must be at most ${groupPriority.max}`)
  if (mode !== GroupMode.RUMode || group.ruSettings?.ru?.settings === undefined)
    throw invalid('it must have RU mode and RU settings')
  return { name, key: keyOf(name), value: groupCodec.encode(group) }
}

export function resourceGroupCalls(access: EtcdAccess): UnaryCalls<ResourceManagerService> {
  const { etcd } = access
  return {
    ListResourceGroups: access.serve(async ({ withRuStats }) => {
      const stored = groupsIn((await readKeys(etcd, { key: keyOf(''), rangeEnd: prefixEnd(keyOf('')) })).kvs)
      const groups = stored.some(({ name }) => name === defaultGroup.name) ? stored : [defaultGroup, ...stored]
      groups.sort((left, right) => (left.name < right.name ? -1 : 1))
      return { groups: withRuStats ? groups.map(group => ({ ...group, ruStats: {} })) : groups }
    }),
    GetResourceGroup: access.serve(async ({ resourceGroupName: name }) => {
      const [group = name === defaultGroup.name ? defaultGroup : undefined] = groupsIn(
        (await readKeys(etcd, { key: keyOf(name) })).kvs,
      )
      if (group === undefined) throw notFound(name)
      return { group }
    }),
    // As in PD, adding a group again replaces it: TiDB repeats the call when it retries a DDL job.
    AddResourceGroup: access.serve(async ({ group }) => {
      await putKey(etcd, checked(group))
      return success
    }),
    ModifyResourceGroup: access.serve(async ({ group }) => {
      const put = checked(group)
      if (put.name === defaultGroup.name) await putKey(etcd, put)
      else if (!(await putKeyIfPresent(etcd, put))) throw notFound(put.name)
      return success
    }),
    DeleteResourceGroup: access.serve(async ({ resourceGroupName: name }) => {
      if (name === defaultGroup.name)
        throw new CallError(Status.INVALID_ARGUMENT, 'cannot delete reserved group "default"')
      await deleteKeys(etcd, { key: keyOf(name) })
      return success
    }),
  }
}

/** TiDB's resource groups. They are stored under the keys that its controller watches, and are not enforced. */
import { prefixEnd, utf8 } from '../../common/encoding/bytes.js'
import { deleteKeys, putKey, putKeyIfPresent, readKeys } from '../../pd/api.js'
import { GroupMode } from '../../kvproto/generated/resource_manager.js'
import type {
  ResourceGroup,
  ResourceManagerService,
  TokenBucketRequest,
  TokenBucketResponse,
} from '../../kvproto/generated/resource_manager.js'
import { CallError, Status } from '../grpc/call.js'
import type { StreamCalls, UnaryCalls } from '../grpc/call.js'
import { codecOf } from '../../kvproto/proto-codec.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import type { EtcdAccess } from './etcd-access.js'

const prefix = 'resource_group/settings/'
const nameLengthMax = 32
const priorityMax = 16
const codec = codecOf<ResourceGroup>('resource_manager.ResourceGroup')
const unlimited = { fillRate: 2n ** 31n - 1n, burstLimit: -1n }
/** The default resource group exists without being stored, until it is modified. */
const defaultGroup = {
  name: 'default',
  mode: GroupMode.RUMode,
  ruSettings: { ru: { settings: unlimited } },
  priority: 8,
}
const success = { body: 'Success!' }

const keyOf = (name: string): Uint8Array => utf8(prefix + name)
const notFound = (name: string): CallError =>
  new CallError(Status.NOT_FOUND, `the ${name} resource group does not exist`)

/** Any etcd client can write these keys. A value that is no group is ignored. */
function groupsIn(kvs: readonly { readonly value: Uint8Array }[]): ResourceGroup[] {
  return kvs.flatMap(({ value }) => {
    try {
      return [codec.decode(value)].filter(({ name }) => name !== '')
    } catch {
      return []
    }
  })
}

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
  if (priority > priorityMax) throw invalid(`the priority is ${priority}, and must be at most ${priorityMax}`)
  if (mode !== GroupMode.RUMode || group.ruSettings?.ru?.settings === undefined)
    throw invalid('it must have RU mode and RU settings')
  return { name, key: keyOf(name), value: codec.encode(group) }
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

/** Grants every request in full, with a burst limit that switches the client's rate limiter off. */
const grant = ({ resourceGroupName, ruItems }: TokenBucketRequest): Sent<TokenBucketResponse> => ({
  resourceGroupName,
  grantedRuTokens: ruItems?.items.map(({ type, value }) => ({
    type,
    grantedTokens: { settings: unlimited, tokens: value },
  })),
})

export const resourceGroupStreams: StreamCalls<ResourceManagerService> = {
  AcquireTokenBuckets: async stream => {
    for await (const { requests } of stream) await stream.send({ responses: requests.map(grant) })
  },
}

// Written by scripts/generate-protos.mjs.

export interface ResourceManagerService {
  ListResourceGroups: { readonly request: ListResourceGroupsRequest; readonly response: ListResourceGroupsResponse; readonly kind: 'unary' }
  GetResourceGroup: { readonly request: ResourceGroupName; readonly response: GetResourceGroupResponse; readonly kind: 'unary' }
  AddResourceGroup: { readonly request: PutResourceGroupRequest; readonly response: ChangeResponse; readonly kind: 'unary' }
  ModifyResourceGroup: { readonly request: PutResourceGroupRequest; readonly response: ChangeResponse; readonly kind: 'unary' }
  DeleteResourceGroup: { readonly request: ResourceGroupName; readonly response: ChangeResponse; readonly kind: 'unary' }
  AcquireTokenBuckets: { readonly request: TokenBucketsRequest; readonly response: TokenBucketsResponse; readonly kind: 'bidiStream' }
}

export const GroupMode = { Unknown: 0, RUMode: 1, RawMode: 2 } as const

export interface ResourceGroup {
  readonly _rawResourceSettings: 'rawResourceSettings' | undefined
  readonly _runawaySettings: 'runawaySettings' | undefined
  readonly name: string
  readonly mode: number
  readonly ruSettings: RequestUnitSettings | undefined
  readonly rawResourceSettings: Uint8Array
  readonly priority: number
  readonly runawaySettings: Uint8Array
  readonly backgroundSettings: BackgroundSettings | undefined
  readonly ruStats: Consumption | undefined
}

export interface BackgroundSettings {
  readonly jobTypes: readonly string[]
  readonly utilizationLimit: bigint
}

export interface Consumption {
  readonly rru: number
  readonly wru: number
}

export interface RequestUnitSettings {
  readonly ru: TokenBucket | undefined
}

export interface TokenBucket {
  readonly settings: TokenLimitSettings | undefined
  readonly tokens: number
}

export interface TokenLimitSettings {
  readonly fillRate: bigint
  readonly burstLimit: bigint
  readonly maxTokens: number
}

export interface ListResourceGroupsRequest {
  readonly withRuStats: boolean
}

export interface ListResourceGroupsResponse {
  readonly groups: readonly ResourceGroup[]
}

export interface ResourceGroupName {
  readonly resourceGroupName: string
}

export interface GetResourceGroupResponse {
  readonly group: ResourceGroup | undefined
}

export interface PutResourceGroupRequest {
  readonly group: ResourceGroup | undefined
}

export interface ChangeResponse {
  readonly body: string
}

export interface TokenBucketsRequest {
  readonly requests: readonly TokenBucketRequest[]
  readonly clientUniqueId: bigint
}

export interface TokenBucketRequest {
  readonly resourceGroupName: string
  readonly ruItems: RequestUnitItems | undefined
  readonly consumption: Consumption | undefined
}

export interface RequestUnitItems {
  readonly items: readonly RequestUnitItem[]
}

export interface RequestUnitItem {
  readonly type: number
  readonly value: number
}

export interface TokenBucketsResponse {
  readonly responses: readonly TokenBucketResponse[]
}

export interface TokenBucketResponse {
  readonly resourceGroupName: string
  readonly grantedRuTokens: readonly GrantedTokenBucket[]
}

export interface GrantedTokenBucket {
  readonly type: number
  readonly grantedTokens: TokenBucket | undefined
  readonly trickleTimeMs: bigint
}

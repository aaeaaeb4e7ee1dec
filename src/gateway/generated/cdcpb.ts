// Written by scripts/generate-protos.mjs.

export interface ChangeDataService {
  EventFeed: { readonly request: ChangeDataRequest; readonly response: ChangeDataEvent; readonly kind: 'bidiStream' }
  EventFeedV2: { readonly request: ChangeDataRequest; readonly response: ChangeDataEvent; readonly kind: 'bidiStream' }
}

export interface ChangeDataRequest {
  readonly regionId: bigint
  readonly requestId: bigint
}

export interface ChangeDataEvent {
  readonly events: readonly Event[]
}

export interface Event {
  readonly regionId: bigint
  readonly error: Error | undefined
  readonly requestId: bigint
}

export interface Error {
  readonly compatibility: Compatibility | undefined
}

export interface Compatibility {
  readonly requiredVersion: string
}

// Written by scripts/generate-protos.mjs.

export interface BackupService {
  backup: { readonly request: BackupRequest; readonly response: BackupResponse; readonly kind: 'serverStream' }
}

export interface BackupRequest {

}

export interface BackupResponse {
  readonly error: Error | undefined
}

export interface Error {
  readonly msg: string
}

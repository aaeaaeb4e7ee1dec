// Written by scripts/generate-protos.mjs.

export interface DiagnosticsService {
  search_log: { readonly request: SearchLogRequest; readonly response: SearchLogResponse; readonly kind: 'serverStream' }
  server_info: { readonly request: ServerInfoRequest; readonly response: ServerInfoResponse; readonly kind: 'unary' }
}

export const LogLevel = { UNKNOWN: 0, Debug: 1, Info: 2, Warn: 3, Trace: 4, Critical: 5, Error: 6 } as const

export const LogTarget = { Normal: 0, Slow: 1 } as const

export const ServerInfoType = { All: 0, HardwareInfo: 1, SystemInfo: 2, LoadInfo: 3 } as const

export interface SearchLogRequest {
  readonly startTime: bigint
  readonly endTime: bigint
  readonly levels: readonly number[]
  readonly patterns: readonly string[]
  readonly target: number
}

export interface SearchLogResponse {
  readonly messages: readonly LogMessage[]
}

export interface LogMessage {
  readonly time: bigint
  readonly level: number
  readonly message: string
}

export interface ServerInfoRequest {
  readonly tp: number
}

export interface ServerInfoResponse {
  readonly items: readonly ServerInfoItem[]
}

export interface ServerInfoItem {
  readonly tp: string
  readonly name: string
  readonly pairs: readonly ServerInfoPair[]
}

export interface ServerInfoPair {
  readonly key: string
  readonly value: string
}

// Written by scripts/generate-protos.mjs.

export interface HealthService {
  Check: { readonly request: HealthCheckRequest; readonly response: HealthCheckResponse; readonly kind: 'unary' }
}

export const ServingStatus = { UNKNOWN: 0, SERVING: 1, NOT_SERVING: 2, SERVICE_UNKNOWN: 3 } as const

export interface HealthCheckRequest {
  readonly service: string
}

export interface HealthCheckResponse {
  readonly status: number
}

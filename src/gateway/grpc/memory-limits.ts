/** The memory limits of one gRPC port, for all of its clients together. */
export interface GrpcMemory {
  readonly requestBytesMax: number
  readonly responseBytesMax: number
}

export const defaultGrpcMemory: GrpcMemory = { requestBytesMax: 256 << 20, responseBytesMax: 256 << 20 }

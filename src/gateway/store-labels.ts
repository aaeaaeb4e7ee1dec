/** A store's label with the address at which it speaks gRPC: what clients of TiKV know as its address. */
export const grpcAddressLabel = 'karst-grpc'
/** And with the API version of the cluster (BareApi), when that is not 2. */
export const apiLabel = 'karst-api'

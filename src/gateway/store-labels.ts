/** Labels by which a store publishes its gRPC listeners and their key views (key-view.ts). */

/** The address of `server.grpc-addr`. */
export const grpcAddressLabel = 'karst-grpc'
/** `storage.api-version` as a BareApi, unless it is 2. */
export const apiLabel = 'karst-api'
/** The address of the standard gRPC listener. */
export const standardAddressLabel = 'karst-grpc-standard'
/** The view of the standard ports, if the cluster was created with another one than the default. Every joining store copies it. */
export const standardApiLabel = 'karst-api-standard'

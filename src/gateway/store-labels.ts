/** Labels by which a store publishes its gRPC listeners and their key views (key-view.ts). */

export { apiLabel, standardApiLabel } from '../meta/labels.js'

/** The address of `server.grpc-addr`. */
export const grpcAddressLabel = 'karst-grpc'
/** The address of the standard gRPC listener. */
export const standardAddressLabel = 'karst-grpc-standard'

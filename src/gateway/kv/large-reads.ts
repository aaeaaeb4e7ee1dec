/** TiDB batches keys and ranges by their number, and sends a plan whole, so these reads may exceed the 16 MiB of other requests. */
import type { LargeRequest } from '../grpc/grpc-server.js'

/** TiDB sends up to 25,000 ranges, whose two bounds may each hold an index key of 3,072 bytes. */
export const largeReadBytesMax = 192 << 20

/** By the name of the unary method. */
export const largeReads: Readonly<Record<string, LargeRequest>> = {
  Coprocessor: { type: 'coprocessor.Request', bytesMax: largeReadBytesMax },
  KvBatchGet: { type: 'kvrpcpb.BatchGetRequest', bytesMax: largeReadBytesMax },
  KvBufferBatchGet: { type: 'kvrpcpb.BufferBatchGetRequest', bytesMax: largeReadBytesMax },
}

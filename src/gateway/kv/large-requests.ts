/** TiDB batches keys and ranges by their number, and sends a plan whole, so these requests may exceed the 16 MiB of others. */
import type { LargeRequest } from '../grpc/method-table.js'

/** TiDB sends up to 25,000 ranges, whose two bounds may each hold an index key of 3,072 bytes. */
export const largeRequestBytesMax = 192 << 20

/** The limits of large requests, by the name of the unary method. */
export const largeRequests: Readonly<Record<string, LargeRequest>> = {
  Coprocessor: { type: 'coprocessor.Request', bytesMax: largeRequestBytesMax },
  KvBatchGet: { type: 'kvrpcpb.BatchGetRequest', bytesMax: largeRequestBytesMax },
  KvBufferBatchGet: { type: 'kvrpcpb.BufferBatchGetRequest', bytesMax: largeRequestBytesMax },
  // client-go sizes a flush by its keys alone. TiDB's bulk DML flushes at 128 MiB at the latest.
  KvFlush: { type: 'kvrpcpb.FlushRequest', bytesMax: largeRequestBytesMax },
}

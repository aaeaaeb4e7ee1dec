/** A store's memory limits for Raft messages, gRPC, watches and in-memory locks, after the settings of its process. */
import { defaultGrpcMemory } from '../gateway/grpc/memory-limits.js'
import { transportLimits } from '../transport/limits.js'
import { defaultLeaderLockLimits } from '../txn/leader-locks.js'
import { watchBytesDefault } from '../txn/watch/watch-memory.js'
import { sizes } from './common-fields.js'
import type { Field } from './fields.js'
import { tuningFields } from './tuning-fields.js'

const { mib, gib } = sizes

export const memoryFields: readonly Field[] = [
  ...tuningFields,
  {
    key: 'server.raft-queue-memory',
    kind: 'size',
    default: transportLimits.raftQueuesBytesMax,
    min: 32 * mib,
    max: 64 * gib,
    doc:
      'Memory limit for Raft messages that wait to be sent, to all other stores together. A quarter is reserved for them in equal ' +
      'parts. Above it, messages are dropped, and Raft sends them again.',
  },
  {
    key: 'server.grpc-request-memory',
    kind: 'size',
    default: defaultGrpcMemory.requestBytesMax,
    min: 32 * mib,
    max: 64 * gib,
    doc: 'Memory limit for the running requests of a gRPC port. Above it, they get ServerIsBusy. A larger request runs if it is alone.',
  },
  {
    key: 'server.grpc-response-memory',
    kind: 'size',
    default: defaultGrpcMemory.responseBytesMax,
    min: 64 * mib,
    max: 64 * gib,
    doc: 'Memory limit for the responses of a gRPC port, besides one of any size. Above it, requests get ServerIsBusy.',
  },
  {
    key: 'server.watch-memory',
    kind: 'size',
    default: watchBytesDefault,
    // The backlogs' part must hold 1,024 backlogs that cannot be shortened, with two keys of the largest size each.
    min: 48 * mib,
    max: 64 * gib,
    doc: 'Memory for the recent changes that are kept for watches. Other changes are read from the engine.',
  },
  {
    key: 'pessimistic-txn.in-memory-instance-size-limit',
    kind: 'size',
    default: defaultLeaderLockLimits.storeBytesMax,
    min: 0,
    max: 1_024 * gib,
    doc: 'Memory limit for in-memory pessimistic locks. Further locks are replicated before they are granted.',
  },
]

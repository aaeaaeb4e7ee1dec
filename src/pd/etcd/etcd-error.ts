import type { EtcdFailure } from '../core/etcd/types.js'

/** A request to the etcd store failed. With the status `UNAVAILABLE`, a write may still take effect. */
export class EtcdError extends Error {
  override readonly name = 'EtcdError'
  readonly status: EtcdFailure['status']

  constructor({ status, message }: EtcdFailure) {
    super(message)
    this.status = status
  }
}

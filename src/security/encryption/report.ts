/** What `karst ctl encryption` and a node exchange, as JSON in the request Configure. */

export type EncryptionCommand =
  | { readonly action: 'status' | 'rotate' | 'reseal' | 'stop' }
  | { readonly action: 'rewrite'; readonly bytesPerSecond: number }

export const rewriteBytesPerSecondMin = 64 << 10

export interface RewriteReport {
  readonly state: 'none' | 'running' | 'done' | 'stopped' | 'failed'
  /** Copied since the rewrite began. */
  readonly bytes: number
  /** What a running rewrite waits for, or why it failed. */
  readonly detail: string
}

export interface EncryptionReport {
  /** The cipher of new files. */
  readonly method: string
  /** The master key that seals the data keys now; null if there are none. */
  readonly masterKey: string | null
  /** Of that key, if it came from a file. */
  readonly masterKeyFingerprint: string | null
  readonly keys: readonly {
    readonly id: string
    readonly method: string
    readonly createdAt: string
    readonly isCurrent: boolean
    readonly bytes: number
  }[]
  readonly plaintextBytes: number
  /** In files whose encryption header is damaged. */
  readonly damagedBytes: number
  readonly rewrite: RewriteReport
  /** Why the next start could not open the data keys, or why the last rotation failed; null if all is well. */
  readonly problem: string | null
}

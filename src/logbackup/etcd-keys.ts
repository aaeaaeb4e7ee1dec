/** The etcd keys of a task. All but `progressKey` and `writeOnceKey` are BR's. */
import { utf8 } from '../common/encoding/bytes.js'

const root = '/tidb/br-stream/'

/** The name of the task of `karst backup`. BR's names cannot have a hyphen. */
export const continuousTaskName = 'karst-backup'

/** Each key below it is a task. Its value has the credentials of the task's storage. */
export const taskPrefix = `${root}info/`
/** PD's own record of the checkpoint. */
export const progressKey = `${root}karst-progress`
/** Exists if the last task of `karst backup` was started with a write-once log. */
export const writeOnceKey = `${root}karst-write-once`

/** The keys of one task, with one character for each byte. Those that end in `/` are prefixes. */
export const keysOfTask = (name: string) =>
  ({
    info: taskPrefix + name,
    ranges: `${root}ranges/${name}/`,
    pause: `${root}pause/${name}`,
    checkpoints: `${root}checkpoint/${name}/`,
    storageCheckpoints: `${root}storage-checkpoint/${name}/`,
    errors: `${root}last-error/${name}/`,
  }) as const

export const keyBytes = (text: string): Uint8Array => Uint8Array.from(text, letter => letter.charCodeAt(0))

export const taskPrefixBytes = utf8(taskPrefix)

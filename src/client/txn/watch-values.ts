/** Decodes the changes of a watch whose keys have a codec. */
import { copyBytes } from '../../common/encoding/bytes.js'
import { andThen } from '../values/value-codecs.js'
import type { ValueFamily } from '../values/value-keys.js'
import type { Change } from './watch-feed.js'

/** Converts a change for the consumer. undefined skips the change, and an exception ends the watch. */
export type ChangeDecoder<C> = (change: Change) => C | undefined | Promise<C | undefined>

export const valueDecoder =
  (family: ValueFamily): ChangeDecoder<Change<unknown>> =>
  change =>
    andThen(family.decode(change.key, change.value), value => {
      const typed = { key: family.attach(copyBytes(change.key)), value, commitTs: change.commitTs }
      if (!('oldValue' in change)) return typed
      return andThen(family.decode(change.key, change.oldValue), oldValue => ({ ...typed, oldValue }))
    })

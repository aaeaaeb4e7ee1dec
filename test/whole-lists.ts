/**
 * Makes a list in a pattern of `t.match`, `t.has`, `t.rejects` and their relatives describe the whole list. tap first cuts the found list
 * to the pattern's length, so `{ errors: [/a/] }` would accept any further errors. This removes the method that cuts it.
 */
import { Has } from 'tcompare'

Reflect.deleteProperty(Has.prototype, 'objectAsArray')

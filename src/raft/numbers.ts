import type { LogIndex, Term } from '../common/ids.js'
import type { NodeId } from './types.js'

/**
 * Inside this module, indexes and terms are plain numbers, because they are compared and added everywhere. All derive from
 * branded values, so these three casts restore the brand at the module's boundary without a check.
 */
export const asIndex = (value: number): LogIndex => value as LogIndex
export const asTerm = (value: number): Term => value as Term
export const asNode = (value: number): NodeId => value as NodeId

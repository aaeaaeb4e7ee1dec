import type { EngineReader } from '../engine/api.js'

/** The read interface that this module needs: an engine, an engine snapshot or an equivalent. */
export type RecordSource = Pick<EngineReader, 'get' | 'scan'>

export interface Outcome {
  readonly measured: string
  readonly isMet: boolean
}

/** Latencies of requests from one zone, in ms, by the name of the request. */
export type Latencies = Readonly<Record<string, readonly number[]>>

export interface ClientReport {
  readonly byZone: Readonly<Record<string, Latencies>>
  readonly notes: readonly string[]
}

/** Reasons not to stop or remove a node. `karst cluster` can overrule some kinds, so each text has its kind. */

export type ObstacleKind = 'scheduling-paused' | 'pd-quorum' | 'leaders-left' | 'other'

export interface Obstacle {
  /** An `ObstacleKind`, or a kind of a later release. */
  readonly kind: string
  readonly text: string
}

/** Obstacles on the wire and in JSON. */
export interface ObstacleLists {
  readonly obstacles: readonly string[]
  readonly obstacleKinds?: readonly string[] | undefined
}

export const obstaclesOf = (kind: ObstacleKind, texts: readonly string[]): Obstacle[] =>
  texts.map(text => ({ kind, text }))

export const obstacleLists = (all: readonly Obstacle[]): ObstacleLists => ({
  obstacles: all.map(({ text }) => text),
  obstacleKinds: all.map(({ kind }) => kind),
})

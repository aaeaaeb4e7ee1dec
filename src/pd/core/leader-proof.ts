/** The values of `leadership.confirm-by`: how the leader proves that it still leads before it serves a request. `auto` is `quorum`. */
export const confirmByChoices = ['auto', 'quorum', 'lease'] as const
export type ConfirmBy = (typeof confirmByChoices)[number]

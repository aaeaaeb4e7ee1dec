/** How a quorum is counted. The simulator's oracles count for themselves, so that they can find a mistake here. */

export const majorityOf = (voters: number): number => Math.floor(voters / 2) + 1

export const isMajority = (count: number, voters: number): boolean => count >= majorityOf(voters)

/** The PD members that count for its quorum. Releases that have no learners send no role. */
export const pdVotersOf = <Member extends { readonly role?: string | undefined }>(
  members: readonly Member[],
): Member[] => members.filter(({ role = 'voter' }) => role === 'voter')

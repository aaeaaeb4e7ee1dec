/** Does nothing. Only src/sim/pd-model/scale.ts still calls it; delete this file together with that call. */
export const growHeapAs: (role: 'pd') => void = () => {}

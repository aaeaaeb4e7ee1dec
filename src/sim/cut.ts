export type RunUntil = (until: number) => Promise<void>

/**
 * Runs a phase that waits for the cluster, and leaves it when the run reaches `--until`. Simulated time stands still from then on,
 * so the phase's own loops would never end.
 */
export async function runUnlessCut(
  runUntil: RunUntil,
  isCut: () => boolean,
  phase: (runUntil: RunUntil) => Promise<void>,
): Promise<void> {
  if (isCut()) return
  const cut = new Error('the run has reached --until')
  try {
    await phase(async until => {
      await runUntil(until)
      if (isCut()) throw cut
    })
  } catch (error) {
    if (error !== cut) throw error
  }
}

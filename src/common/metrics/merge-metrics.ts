/** Merges metrics into one record, by series name. Spreading hundreds of keys into an ordinary object takes quadratic time in V8. */
export function mergeMetrics(parts: readonly (Readonly<Record<string, number>> | undefined)[]): Record<string, number> {
  const metrics = Object.create(null) as Record<string, number>
  for (const part of parts) Object.assign(metrics, part)
  return metrics
}

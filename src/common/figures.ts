/** Figures by the names of their series, in one record. Spreading hundreds of keys into an ordinary object takes V8 quadratic time. */
export function mergeFigures(parts: readonly (Readonly<Record<string, number>> | undefined)[]): Record<string, number> {
  const figures = Object.create(null) as Record<string, number>
  for (const part of parts) Object.assign(figures, part)
  return figures
}

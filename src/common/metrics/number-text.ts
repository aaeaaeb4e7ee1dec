/** Figures for people. */

/** Rounds to three significant digits, or to an integer from 100 on. */
export const rounded = (value: number): number => (value >= 100 ? Math.round(value) : Number(value.toPrecision(3)))

export function scaled(value: number, base: number, units: readonly string[]): string {
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, value)) / Math.log2(base)))
  return `${rounded(value / base ** power)}${units[power]}`
}

export const bytesText = (bytes: number): string => scaled(bytes, 1_024, [' B', ' KiB', ' MiB', ' GiB', ' TiB', ' PiB'])

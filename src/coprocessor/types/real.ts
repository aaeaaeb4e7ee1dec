/** Rounds a half to the even neighbour, as MySQL does for doubles. */
export function roundToEven(value: number): number {
  const rounded = Math.round(value)
  return rounded - value === 0.5 && rounded % 2 !== 0 ? rounded - 1 : rounded
}

/** The shortest digits that identify a finite value, and the power of ten of the first one. */
function shortestDigits(value: number, bits: 32 | 64): { sign: string; digits: string; exponent: number } {
  const magnitude = bits === 32 ? Math.fround(Math.abs(value)) : Math.abs(value)
  let text = magnitude.toExponential()
  for (let fraction = 0; bits === 32 && fraction < 9; fraction++) {
    text = magnitude.toExponential(fraction)
    if (Math.fround(Number(text)) === magnitude) break
  }
  const [mantissa = '', exponent] = text.split('e')
  return {
    sign: value < 0 || Object.is(value, -0) ? '-' : '',
    digits: mantissa.replace('.', ''),
    exponent: Number(exponent),
  }
}

const nonFinite = (value: number): string => (Number.isNaN(value) ? 'NaN' : value > 0 ? '+Inf' : '-Inf')

/** The shortest digits, never with an exponent. This is the text of a cast. @param bits  32 for a FLOAT */
export function formatReal(value: number, bits: 32 | 64 = 64): string {
  if (!Number.isFinite(bits === 32 ? Math.fround(value) : value)) return nonFinite(value)
  const { sign, digits, exponent } = shortestDigits(value, bits)
  if (exponent < 0) return `${sign}0.${'0'.repeat(-exponent - 1)}${digits}`
  if (digits.length <= exponent + 1) return sign + digits.padEnd(exponent + 1, '0')
  return `${sign}${digits.slice(0, exponent + 1)}.${digits.slice(exponent + 1)}`
}

/** The text of a double in one of TiDB's messages, which is Go's `%v`. */
export function formatRealInMessage(value: number): string {
  if (!Number.isFinite(value)) return nonFinite(value)
  const { sign, digits, exponent } = shortestDigits(value, 64)
  if (exponent >= -4 && exponent < 6) return formatReal(value)
  const fraction = digits.length > 1 ? `.${digits.slice(1)}` : ''
  return `${sign}${digits[0]}${fraction}e${exponent < 0 ? '-' : '+'}${String(Math.abs(exponent)).padStart(2, '0')}`
}

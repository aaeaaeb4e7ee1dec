/** A JSON document. */
export interface Json { readonly kind: string }

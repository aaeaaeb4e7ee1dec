/**
 * The signatures that the pinned TiDB can send: those that the functions in its `scalarExprSupportedByTiKV`
 * (pkg/expression/infer_pushdown.go) pass to `setPbCode`.
 */
export const pushedSignatures: readonly string[] = `
  ASCII AbsDecimal AbsInt AbsReal AbsUInt Acos AddDateDatetimeDecimal AddDateDatetimeInt AddDateDatetimeReal AddDateDatetimeString
  AddDateDecimalDecimal AddDateDecimalInt AddDateDecimalReal AddDateDecimalString AddDateDurationDecimal AddDateDurationDecimalDatetime
  AddDateDurationInt AddDateDurationIntDatetime AddDateDurationReal AddDateDurationRealDatetime AddDateDurationString
  AddDateDurationStringDatetime AddDateIntDecimal AddDateIntInt AddDateIntReal AddDateIntString AddDateRealDecimal AddDateRealInt
  AddDateRealReal AddDateRealString AddDateStringDecimal AddDateStringInt AddDateStringReal AddDateStringString Asin Atan1Arg Atan2Args
  BitAndSig BitLength BitNegSig BitOrSig BitXorSig CRC32 CaseWhenDecimal CaseWhenDuration CaseWhenInt CaseWhenJson CaseWhenReal
  CaseWhenString CaseWhenTime CastDecimalAsDecimal CastDecimalAsDuration CastDecimalAsInt CastDecimalAsJson CastDecimalAsReal
  CastDecimalAsString CastDecimalAsTime CastDurationAsDecimal CastDurationAsDuration CastDurationAsInt CastDurationAsJson
  CastDurationAsReal CastDurationAsString CastDurationAsTime CastIntAsDecimal CastIntAsDuration CastIntAsInt CastIntAsJson CastIntAsReal
  CastIntAsString CastIntAsTime CastJsonAsDecimal CastJsonAsDuration CastJsonAsInt CastJsonAsJson CastJsonAsReal CastJsonAsString
  CastJsonAsTime CastRealAsDecimal CastRealAsDuration CastRealAsInt CastRealAsJson CastRealAsReal CastRealAsString CastRealAsTime
  CastStringAsDecimal CastStringAsDuration CastStringAsInt CastStringAsJson CastStringAsReal CastStringAsString CastStringAsTime
  CastTimeAsDecimal CastTimeAsDuration CastTimeAsInt CastTimeAsJson CastTimeAsReal CastTimeAsString CastTimeAsTime
  CastVectorFloat32AsString CastVectorFloat32AsVectorFloat32 CeilDecToDec CeilDecToInt CeilIntToDec CeilIntToInt CeilReal CharLength
  CharLengthUTF8 CoalesceDecimal CoalesceDuration CoalesceInt CoalesceJson CoalesceReal CoalesceString CoalesceTime Concat ConcatWS Conv
  Cos Cot Date DateDiff DateFormatSig DayOfMonth DayOfWeek DayOfYear DecimalIsFalse DecimalIsFalseWithNull DecimalIsNull DecimalIsTrue
  DecimalIsTrueWithNull Degrees DivideDecimal DivideReal DurationIsNull EQDecimal EQDuration EQInt EQJson EQReal EQString EQTime
  EQVectorFloat32 Elt Exp FieldInt FieldReal FieldString FloorDecToDec FloorDecToInt FloorIntToDec FloorIntToInt FloorReal FromBinary
  FromDays GEDecimal GEDuration GEInt GEJson GEReal GEString GETime GEVectorFloat32 GTDecimal GTDuration GTInt GTJson GTReal GTString
  GTTime GTVectorFloat32 HexIntArg HexStrArg Hour IfDecimal IfDuration IfInt IfJson IfNullDecimal IfNullDuration IfNullInt IfNullJson
  IfNullReal IfNullString IfNullTime IfReal IfString IfTime InDecimal InDuration InInt InJson InReal InString InTime IntDivideDecimal
  IntDivideInt IntIsFalse IntIsFalseWithNull IntIsNull IntIsTrue IntIsTrueWithNull JsonArrayAppendSig JsonArraySig JsonContainsSig
  JsonExtractSig JsonInsertSig JsonLengthSig JsonMemberOfSig JsonMergePatchSig JsonMergeSig JsonObjectSig JsonRemoveSig JsonReplaceSig
  JsonSetSig JsonTypeSig JsonUnquoteSig JsonValidJsonSig JsonValidOthersSig JsonValidStringSig LEDecimal LEDuration LEInt LEJson LEReal
  LEString LETime LEVectorFloat32 LTDecimal LTDuration LTInt LTJson LTReal LTString LTTime LTVectorFloat32 LTrim LeftShift Length LikeSig
  Log10 Log1Arg Log2 Log2Args LogicalAnd LogicalOr LogicalXor Lower LowerUTF8 MD5 MakeDate MakeTime MicroSecond MinusDecimal MinusInt
  MinusReal Minute ModDecimal ModIntSignedSigned ModIntSignedUnsigned ModIntUnsignedSigned ModIntUnsignedUnsigned ModReal Month MonthName
  MultiplyDecimal MultiplyInt MultiplyIntUnsigned MultiplyReal NEDecimal NEDuration NEInt NEJson NEReal NEString NETime NEVectorFloat32
  NullEQDecimal NullEQDuration NullEQInt NullEQJson NullEQReal NullEQString NullEQTime NullEQVectorFloat32 PI PlusDecimal PlusInt PlusReal
  Pow RTrim Radians RandWithSeedFirstGen RealIsFalse RealIsFalseWithNull RealIsNull RealIsTrue RealIsTrueWithNull RegexpInStrSig
  RegexpLikeSig RegexpReplaceSig RegexpSubstrSig Replace Reverse ReverseUTF8 Right RightShift RightUTF8 RoundDec RoundInt RoundReal SHA1
  Second Sign Sin Space Sqrt Strcmp StringIsNull SubDateDatetimeDecimal SubDateDatetimeInt SubDateDatetimeReal SubDateDatetimeString
  SubDateDecimalDecimal SubDateDecimalInt SubDateDecimalReal SubDateDecimalString SubDateDurationDecimal SubDateDurationDecimalDatetime
  SubDateDurationInt SubDateDurationIntDatetime SubDateDurationReal SubDateDurationRealDatetime SubDateDurationString
  SubDateDurationStringDatetime SubDateIntDecimal SubDateIntInt SubDateIntReal SubDateIntString SubDateRealDecimal SubDateRealInt
  SubDateRealReal SubDateRealString SubDateStringDecimal SubDateStringInt SubDateStringReal SubDateStringString Substring2Args
  Substring2ArgsUTF8 Substring3Args Substring3ArgsUTF8 SysDateWithFsp SysDateWithoutFsp TimeIsNull TimeToSec ToBinary UUID
  UnaryMinusDecimal UnaryMinusInt UnaryMinusReal UnaryNotDecimal UnaryNotInt UnaryNotJSON UnaryNotReal UncompressedLength Upper UpperUTF8
  VecAsTextSig VecCosineDistanceSig VecDimsSig VecL1DistanceSig VecL2DistanceSig VecL2NormSig VecNegativeInnerProductSig
  VectorFloat32IsNull WeekOfYear WeekWithMode WeekWithoutMode Year
`
  .trim()
  .split(/\s+/)

/** What TiDB's master branch adds to them, as of commit 0a6cfba9f749. */
export const newerSignatures: readonly string[] = [
  'FromUnixTime1Arg',
  'FromUnixTime2Arg',
  'SHA2',
  'TimestampDiff',
  'UUIDTimestamp',
  'UUIDVersion',
  'UnixTimestampDec',
  'UnixTimestampInt',
]
